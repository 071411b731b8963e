// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshHTTPServer
internal import MeshReplication
internal import MeshTrust
internal import NIOHTTP1

/// One thing that the API does: where, by which method, for whom, and with which parameters.
///
/// A request is looked up before its body comes. So whoever asks for what is not there, by the
/// wrong method or with a parameter that is misspelt, is told at once, and in the same way
/// everywhere.
struct Route: Sendable {
    /// Who may ask.
    enum Need: Equatable {
        /// Whoever is on the network, without a token.
        case anybody
        /// Whoever has access at all; what of it depends on what the request names.
        case access
        /// Whoever may read a namespace of the mesh's own.
        case reads(String)
        /// Whoever may write one.
        case writes(String)
        /// The admin socket, or a token with this right to `_operator`.
        case operatorGrant(AppGrant.Right)
        /// Operators, on the admin socket.
        case operators
    }

    /// What it needs of the disk, which decides its response while the disk has failed.
    enum DiskUse {
        case writes, reads
        /// It tells operators what is wrong, so it must respond even then.
        case diagnostics
    }

    private enum Segment {
        case word(String)
        case name
        /// All that is left of the path, as it stands.
        case rest

        func stands(for part: String) -> Bool {
            if case .word(let word) = self { word == part } else { true }
        }
    }

    /// Starts on an event loop, where services answer from memory alone. If they cannot, it runs
    /// again on a reader thread, so it must have no side effect before its first read.
    typealias Act = @Sendable (Resources, Call) throws -> Answer

    let method: HTTPMethod
    /// As documents show it: `{name}` for one segment, `{name*}` for all that is left, but for the
    /// words that follow it.
    let template: String
    private let segments: [Segment]
    /// The parameters of its query.
    let parameters: [String]
    let need: Need
    let body: BodyLimit
    /// Whether fields of records are parameters too, each with a filter, and as often as wanted.
    let takesFilters: Bool
    /// By default, `GET` reads and every other method writes.
    let diskUse: DiskUse
    let act: Act

    init(
        _ method: HTTPMethod, _ template: String, query parameters: [String] = [],
        for need: Need = .access, body: BodyLimit = .document, takesFilters: Bool = false,
        disk: DiskUse? = nil, act: @escaping Act
    ) {
        self.method = method
        self.template = template
        segments = Self.split(template).map { part in
            guard part.hasPrefix("{") else { return .word(part) }
            return part.hasSuffix("*}") ? .rest : .name
        }
        self.parameters = parameters
        self.need = need
        self.body = body
        self.takesFilters = takesFilters
        diskUse = disk ?? (method == .GET ? .reads : .writes)
        self.act = act
    }

    /// A route whose answer waits for others.
    static func later(
        _ method: HTTPMethod, _ template: String, query parameters: [String] = [],
        for need: Need = .access, body: BodyLimit = .document, disk: DiskUse? = nil,
        answer: @escaping @Sendable (Resources, Call) async throws -> Response
    ) -> Route {
        Route(method, template, query: parameters, for: need, body: body, disk: disk) { api, call in
            .later { try await answer(api, call) }
        }
    }

    static func split(_ path: String) -> [String] {
        path.split(separator: "/", omittingEmptySubsequences: false).dropFirst().map(String.init)
    }

    /// The names in a path of this route, percent-decoded but for the rest; nil for another path.
    ///
    /// - Throws: for a malformed escape.
    func names(in path: [String]) throws -> [String]? {
        var names: [String] = []
        for (place, segment) in segments.enumerated() {
            guard place < path.count else { return nil }
            switch segment {
            case .word(let word): if path[place] != word { return nil }
            case .name: names.append(path[place])
            case .rest:
                let words = segments[(place + 1)...]
                let end = path.count - words.count
                guard end > place,
                    zip(words, path[end...]).allSatisfy({ word, part in word.stands(for: part) })
                else { return nil }
                return try decoded(names) + [path[place..<end].joined(separator: "/")]
            }
        }
        return path.count == segments.count ? try decoded(names) : nil
    }

    private func decoded(_ names: [String]) throws -> [String] {
        try names.map { name in
            guard name.utf8.contains(UInt8(ascii: "%")) else { return name }
            let text = PercentEncoding.decode(name)
                .flatMap { String(validating: $0, as: UTF8.self) }
            guard let text else {
                throw Problem(.badPath, "'\(name)' has a malformed percent escape")
            }
            return text
        }
    }

    /// Refuses parameters that this route does not take.
    func check(_ request: Request) throws {
        var seen: Set<String> = []
        for (name, value) in try request.parameters() {
            guard parameters.contains(name) else {
                if takesFilters { continue }
                let known =
                    parameters.isEmpty ? "none" : parameters.sorted().joined(separator: ", ")
                throw Problem(
                    .unknownParameter,
                    "'\(name)' is not a parameter of \(method.rawValue) \(template), which takes: \(known)"
                )
            }
            guard seen.insert(name).inserted else {
                throw Problem(
                    .repeatedParameter,
                    "the parameter '\(name)' is repeated, with the value '\(value)'; give it once")
            }
        }
    }
}

/// A path that is there, but not by this method (RFC 9110, §15.5.6).
struct MethodRefused: Error {
    let path: String
    let method: HTTPMethod
    let allowed: [HTTPMethod]

    /// The field `Allow`.
    var allow: String { Set(allowed.map(\.rawValue)).sorted().joined(separator: ", ") }

    var problem: Problem {
        Problem(
            .methodRefused, "\(path) allows \(allow), not \(method.rawValue)")
    }
}

extension BodyLimit {
    /// A document that is signed elsewhere, or what an operator sends.
    static let document = Self(
        bytes: max(
            65_536, RootDocument.carriedBytesMax, Revocation.byteCountMax,
            Certificate.byteCountMax, PolicyDocument.byteCountMax))
    /// The value of a record.
    static let record = Self(bytes: Record.bodyBytesMax)
    /// Text may stand escaped, and base64 is longer than its bytes.
    static let batch = Self(bytes: 4 * CommitHeader.recordBytesMax)
    /// A part of what is published. More than a client's share of memory could never be read.
    static let publication = Self(
        bytes: min(ReleaseResource.bodyBytesMax, APILimits.bodyBytes / 2))
}
