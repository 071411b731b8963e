// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import Mesh
internal import MeshAPI
internal import MeshContent
internal import MeshCore
@_exported public import MeshHTTPServer
internal import MeshIndex
internal import MeshReplication
internal import MeshStore
internal import MeshTrust
internal import NIOCore
internal import NIOHTTP1

/// The resources of the API, one property each. An entry of `RouteTable` receives this value and
/// calls its resource: `{ try $0.tokens.list($1) }`.
struct Routes: Sendable {
    let node: MeshNode
    let index: FieldIndex
    let schemas: SchemaBook
    let live: LiveAnswers
    let turns: AskingTurns
    let feeds: Allowance
    let meter: RequestMeter
    /// The last lines of the log.
    let logTail: @Sendable () -> [String]
    /// Whether `http.legacy` is set.
    let isLegacy: Bool
    var store: Store { node.store }

    static func subject(_ text: String) throws -> String { try Call.subject(text) }

    static func plain(_ text: String, type: String = "text/plain") -> Response {
        .plain(text, type: type)
    }

    static func json(
        _ value: some Encodable, status: HTTPResponseStatus = .ok, headers: Fields = [:]
    ) throws -> Response { try .json(value, status: status, headers: headers) }

    static func json(_ write: (inout JSONWriter) -> Void) -> Response { .json(write) }

    static func json(
        bytes: ByteBuffer, status: HTTPResponseStatus = .ok, headers: Fields = [:]
    ) -> Response { .json(bytes: bytes, status: status, headers: headers) }

    static func answer(_ problem: Problem) -> Response { Response(error: problem) }

    static func answer(_ error: any Error) -> Response { Response(error: error) }

    func body(_ request: Request, upTo limit: Int) throws -> [UInt8] {
        try request.body(upTo: limit)
    }

    /// A key from a path: percent-decoded once, and refused if it would decode again.
    func key(_ path: String) throws -> RecordKey {
        guard let bytes = PercentEncoding.decode(path) else {
            throw Problem(.badKey, "the key has a malformed percent escape")
        }
        return try key(validating: bytes)
    }

    /// A key that no client can take for another by decoding it once more.
    func key(validating bytes: [UInt8]) throws -> RecordKey {
        let isEscaped = bytes.indices.dropLast(2).contains {
            bytes[$0] == UInt8(ascii: "%") && Hex.isDigit(bytes[$0 + 1])
                && Hex.isDigit(bytes[$0 + 2])
        }
        guard !isEscaped else {
            throw Problem(.badKey, "the key is percent-encoded twice")
        }
        do throws(KeyError) { return try RecordKey(validating: bytes) } catch {
            throw Problem(.badKey, "\(error)")
        }
    }

    /// The site that a request names.
    static func site(_ name: String?) throws -> String? { try Call.site(name) }

    /// The scope that a request speaks of: its own site's where the namespace is for sites.
    func scope(_ namespace: String, _ request: Request, site: String? = nil) throws -> Scope {
        guard let policy = try store.policy(of: namespace) else {
            if node.mayLackNamespaces {
                throw Problem(.damaged, "the list of namespaces is being repaired")
            }
            throw Problem(StoreError.unknownNamespace(namespace))
        }
        let site = try Self.site(site ?? request.parameter("site")) ?? node.certificate.ticket.site
        let scope = policy.scope(of: namespace, site: site)
        guard node.certificate.allows(.read, scope) else {
            throw Problem.forbidden("this node does not hold \(scope)")
        }
        return scope
    }
}

extension BodyLimit {
    /// A document that is signed elsewhere, or what an operator sends.
    static let document = Self(
        bytes: max(
            65_536, RootDocument.carriedBytesMax, Revocation.byteCountMax,
            Certificate.byteCountMax, PolicyDocument.byteCountMax), seconds: 10)
    /// The value of a record.
    static let record = Self(bytes: Record.bodyBytesMax, seconds: 10)
    /// Text may stand escaped, and base64 is longer than its bytes.
    static let batch = Self(bytes: 4 * CommitHeader.recordBytesMax, seconds: 10)
    /// A part of what is published.
    static let publication = Self(bytes: Routes.publicationBytesMax, seconds: 120)
}
