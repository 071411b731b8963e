// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Mesh
internal import MeshAPI
internal import MeshBasics
internal import MeshCore
internal import MeshHTTPServer
internal import MeshTrust
internal import NIOHTTP1

/// An admitted request, with the variable parts of its path.
struct Call: Sendable {
    let request: Request
    let pathValues: [String]
    let access: Access
    /// The hash range of sites to serve, if the request is one shard's part of a `MergedFeed`.
    var siteRange: SiteRange?
    /// The sites left out, if one shard of the centre answers a request for all sites by itself.
    var omittedSites: OmittedSites?

    /// The value of the path's first variable, such as a namespace.
    var name: String { pathValues.first ?? "" }
    /// The value of the path's last variable. A multi-segment one is still percent-encoded.
    var lastPathVariable: String { pathValues.last ?? "" }

    var site: String? { request.parameter("site") }

    /// The rest of the path as a record key.
    func key() throws -> RecordKey {
        guard let bytes = PercentEncoding.decode(lastPathVariable[...]) else {
            throw Problem(.badKey, "the key has a malformed percent escape")
        }
        return try .unambiguous(bytes)
    }

    func limit(in range: ClosedRange<Int> = RecordReader.pageSizes) throws -> Int? {
        try integer("limit", in: range, code: .badLimit)
    }

    func integer(_ name: String, in range: ClosedRange<Int>, code: ErrorCode) throws -> Int? {
        guard let text = request.parameter(name) else { return nil }
        if let number = Int(text), range.contains(number) { return number }
        throw Problem(
            code, "\(name) must be \(range.lowerBound) to \(range.upperBound), not '\(text)'")
    }

    func flag(_ name: String, default fallback: Bool = true, code: ErrorCode) throws -> Bool {
        guard let text = request.parameter(name) else { return fallback }
        guard let flag = Bool(text) else {
            throw Problem(code, "\(name) must be 'true' or 'false', not '\(text)'")
        }
        return flag
    }

    var namespaces: [String] {
        request.parameter("namespace")?.split(separator: ",", omittingEmptySubsequences: false)
            .map(String.init) ?? []
    }

    /// What the optional filters `namespace` and `site` select.
    var filteredSites: SiteSelection {
        SiteSelection(namespaces: namespaces, sites: .among(site.map { [$0] } ?? []))
    }

    func accepts(_ type: String) -> Bool { Accept.includes(type, in: request.headers[.accept]) }

    /// Whether the client has asked for a short response (RFC 7240, §4.2).
    var prefersMinimal: Bool { prefers("return=minimal") }

    func prefers(_ preference: String) -> Bool {
        (request.headers[.prefer]?.split(separator: ",") ?? []).contains {
            $0.drop { $0 == " " } == preference
        }
    }

    /// Decodes the rest of a path as the name of a server, scope or address.
    func subject() throws -> String {
        guard let subject = lastPathVariable.percentDecoded else {
            throw Problem(.badSubject, "'\(lastPathVariable)' has a malformed percent escape")
        }
        return subject
    }

    /// Refuses cookie authentication, with which a published page could obtain a token for itself.
    func refuseCookie() throws {
        guard access.isAdmin || request.headers.has(.authorization) else {
            throw Problem.forbidden("this route needs a token in the Authorization header")
        }
    }

    static func site(_ name: String?) throws -> String? {
        if let name, !Name.isValid(name) {
            throw Problem(.badSite, "'\(name)' is not a valid site name")
        }
        return name
    }
}

extension Request {
    /// Whether an application's request changes data, judged before it is routed.
    var isWrite: Bool {
        switch method {
        case .GET, .HEAD: false
        case .POST: path == "/v1/batch" || path.hasPrefix("/v1/records/")
        default: true
        }
    }

    func body(upTo limit: Int) throws -> [UInt8] {
        guard body.count <= limit else {
            throw HTTPFailure.bodyTooLarge(bytes: body.count, limit: limit)
        }
        return body
    }

    /// Decodes a JSON object that has no other members than `members`.
    func json<T: Decodable>(_ type: T.Type, members: [String]) throws -> T {
        do throws(StrictJSON.Failure) {
            try StrictJSON.check(body)
            var json = try StrictJSON(body)
            var left = try json.beginObject()
            while let name = try json.nextMember(&left) {
                guard members.contains(name) else { throw json.failure("unknown member '\(name)'") }
                try json.skipValue()
            }
        } catch {
            throw Problem(.badJSON, "byte \(error.offset): \(error.reason)")
        }
        do { return try MeshJSON.decode(type, from: Data(body)) } catch {
            throw Problem(.badJSON, Self.describe(error))
        }
    }

    private static func describe(_ error: any Error) -> String {
        func name(_ path: [any CodingKey]) -> String {
            path.isEmpty ? "the body" : "'\(path.map(\.stringValue).joined(separator: "."))'"
        }
        return switch error as? DecodingError {
        case .keyNotFound(let key, _): "'\(key.stringValue)' is missing"
        case .valueNotFound(_, let context): "\(name(context.codingPath)) is null"
        case .typeMismatch(let type, let context):
            "\(name(context.codingPath)) is not \(type == String.self ? "a string" : "of the right type")"
        default: "the JSON does not have the expected structure"
        }
    }
}
