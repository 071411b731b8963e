// SPDX-License-Identifier: Apache-2.0

@_exported public import MeshAPI
internal import MeshBasics

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// Why a call came to nothing before the node could answer; a node's own refusals are `Problem`s.
public enum ClientError: Error, Sendable {
    /// Nobody answers at the endpoint.
    case unreachable(String)
    /// The answer is not one of this API.
    case unexpected(String)
    /// It is not `http://HOST:PORT` or `https://HOST:PORT`.
    case badURL(String)
    /// TLS is wanted, and there is none.
    case noTLS(String)
}

/// A node's HTTP API, for programs: what `meshctl` uses.
///
/// Connections stay open for the next call. Errors of the node are thrown as `Problem`.
public struct NodeClient: Sendable {
    var connection: HTTPConnection
    /// The name of writes that are given none.
    let requestName: String?

    /// Talks to an endpoint; nothing is opened yet.
    ///
    /// - Parameter patience: how long the server may be silent; nil for any time.
    public init(_ endpoint: Endpoint, patience: Duration? = nil) {
        self.init(endpoint, patience: patience, requestName: nil, ConnectionPool())
    }

    init(
        _ endpoint: Endpoint, patience: Duration?, requestName: String?, _ pool: ConnectionPool,
        attempts: WriteAttempts? = nil
    ) {
        connection = HTTPConnection(endpoint: endpoint, patience: patience, pool: pool)
        connection.attempts = attempts
        self.requestName = requestName
    }

    /// Receives the server's warnings about requests that it accepted, such as an unknown site.
    public var onWarning: (@Sendable (String) -> Void)? {
        get { connection.onWarning }
        set { connection.onWarning = newValue }
    }

    /// Receives the ranges of sites that a response leaves out, such as `8000-ffff`.
    public var onPartial: (@Sendable (String) -> Void)? {
        get { connection.onPartial }
        set { connection.onPartial = newValue }
    }

    /// The partition that alone answers requests for no single site; nil for the whole fleet.
    public var partition: String? {
        get { connection.partition }
        set { connection.partition = newValue }
    }

    // MARK: The node

    /// Every node of the mesh as this one sees it.
    ///
    /// - Parameter site: the site whose nodes are wanted; nil for all.
    public func peers(site: String? = nil) async throws -> PeersView {
        try await get("/v1/peers" + Self.site(site))
    }

    /// Every site of the mesh, those with trouble first.
    public func sites() async throws -> SitesView { try await get("/v1/sites") }

    /// The partitions of the centre; the node has to be central.
    public func partitions() async throws -> PartitionsView { try await get("/v1/partitions") }

    /// Why the node is not ready to serve apps; nil if it is.
    public func unreadiness() async throws -> String? {
        do { _ = try await connection.answer(Call(path: "/readyz")) } catch let problem as Problem
            where problem.status == 503
        {
            return problem.detail.stripped
        }
        return nil
    }

    /// This node at a glance.
    public func status() async throws -> StatusView { try await get("/v1/status") }

    /// The digests of all scopes, or of one.
    public func digest(_ scope: String? = nil) async throws -> DigestsView {
        try await get(scope.map { "/v1/digest/\(Self.escape($0))" } ?? "/v1/digest")
    }

    /// What discovery sent, heard and dialled; only on the admin socket.
    public func discovery() async throws -> DiscoveryView { try await get("/v1/discovery") }

    /// The first cause that keeps a node, scope or address from being in step; only on the admin
    /// socket.
    public func why(_ subject: String) async throws -> WhyView {
        try await get("/v1/why/\(Self.escape(subject))")
    }

    /// What another server says of itself; the node has to be one of the centre.
    ///
    /// - Parameters:
    ///   - server: its name, with its site before it, or its identity.
    ///   - question: `status`, `why`, `discovery` or `logs`.
    ///   - subject: what `why` is about; the node that is asked, if nil.
    public func ask<Answer: Decodable>(
        _ server: String, _ question: String, subject: String? = nil
    ) async throws -> Answer {
        let about = subject.map { "&subject=\(Self.escape($0))" } ?? ""
        let path = "/v1/ask/\(Self.escape(server))?question=\(question)\(about)"
        return try Self.decode(try await connection.answer(Call(method: "POST", path: path)))
    }

    /// Takes the node out of its mesh for good; only on the admin socket.
    public func leave(force: Bool = false) async throws -> LeaveView {
        let path = "/v1/leave" + (force ? "?force=true" : "")
        return try Self.decode(try await connection.answer(Call(method: "POST", path: path)))
    }

    /// Has the node compare with its peers now.
    public func syncNow() async throws {
        _ = try await connection.answer(Call(method: "POST", path: "/v1/sync"))
    }

    /// The namespaces known to the node.
    public func namespaces() async throws -> NamespacesView { try await get("/v1/namespaces") }

    /// The scopes in which a namespace has records, in all partitions.
    public func scopes(of namespace: String) async throws -> ScopesView {
        try await get("/v1/scopes/\(Self.escape(namespace))")
    }

    /// Brings a signed policy in; only a central node takes it.
    public func define(_ namespace: String, _ document: [UInt8]) async throws -> NamespaceView {
        try await send("PUT", "/v1/namespaces/\(Self.escape(namespace))", body: document)
    }

    static func site(_ site: String?) -> String {
        site.map { "?site=\(escape($0))" } ?? ""
    }

    /// The tokens of a site's apps; of the node's own where none is named.
    public func tokens(site: String? = nil) async throws -> TokensView {
        try await get("/v1/tokens" + Self.site(site))
    }

    /// Makes a token; its secret is in the answer, once.
    public func makeToken(_ token: TokenView, site: String? = nil) async throws -> TokenView {
        let body = Array(try MeshJSON.encode(token))
        return try await send("POST", "/v1/tokens" + Self.site(site), body: body)
    }

    /// Takes a token back, at all servers of the site.
    public func revokeToken(_ name: String, site: String? = nil) async throws {
        let path = "/v1/tokens/\(Self.escape(name))" + Self.site(site)
        _ = try await connection.answer(Call(method: "DELETE", path: path))
    }

    /// The servers of the node's site, as apps reach them.
    public func servers() async throws -> ServersView { try await get("/v1/servers") }

    // MARK: Records

    /// A record's value with what was said of it.
    public struct Value: Sendable {
        /// The bytes as they were written.
        public let body: [UInt8]
        /// Their media type.
        public let contentType: String
        /// The key's state, for a conditional write.
        public let etag: String
        /// How many other versions live.
        public let siblings: Int
        /// When the key expires by its writer's clock, in RFC 3339; nil if it is permanent.
        public let expires: String?

        /// What the bytes say, where they are JSON.
        public func decoded<Content: Decodable>(as type: Content.Type) throws -> Content {
            try JSONDecoder().decode(type, from: Data(body))
        }
    }

    /// Reads a key.
    public func value(_ namespace: String, _ key: String, site: String? = nil) async throws -> Value
    {
        let answer = try await connection.answer(
            Call(path: Call.target(namespace, key, site: site)))
        return Value(
            body: answer.body, contentType: answer.header("Content-Type") ?? "",
            etag: (answer.header("ETag") ?? "").filter { $0 != "\"" },
            siblings: answer.header("Mesh-Siblings").flatMap { Int($0) } ?? 0,
            expires: answer.header("Mesh-Expires"))
    }

    /// All live versions of a key, the shown one first.
    public func siblings(
        _ namespace: String, _ key: String, site: String? = nil
    ) async throws -> RecordsView {
        var path = Call.target(namespace, key, site: site)
        path += (path.contains("?") ? "&" : "?") + "siblings=all"
        var all: RecordsView = try await get(path)
        while let next = all.next {
            let page: RecordsView = try await get(path + "&after=\(Self.escape(next))")
            all.records += page.records
            all.next = page.next
        }
        return all
    }

    /// A page of records in key order. It may end before `limit`, so continue until `next` is nil.
    public func list(
        _ namespace: String, prefix: String = "", after: String? = nil, limit: Int = 500,
        site: String? = nil
    ) async throws -> RecordsView {
        try await list(
            namespace, prefix: prefix, after: after, limit: limit, site: site, values: true)
    }

    /// The same page, whose records have only keys and metadata if `values` is false.
    public func list(
        _ namespace: String, prefix: String = "", after: String? = nil, limit: Int = 500,
        site: String? = nil, values: Bool
    ) async throws -> RecordsView {
        var path =
            "/v1/records/\(Self.escape(namespace))?limit=\(limit)&prefix=\(Self.escape(prefix))"
        if !values { path += "&values=false" }
        if let after { path += "&after=\(Self.escape(after))" }
        if let site { path += "&site=\(Self.escape(site))" }
        return try await get(path)
    }

    // MARK: Questions

    /// The records that filters find, as the API answers: JSON.
    ///
    /// - Parameter parameters: those of the URL: `("price", "lt.4000")`, `("order", "price.desc")`.
    public func find(
        _ namespace: String, _ parameters: [(String, String)]
    ) async throws -> [UInt8] {
        let all = parameters.map { "\(Self.escape($0))=\(Self.escape($1))" }.joined(separator: "&")
        let path = "/v1/records/\(Self.escape(namespace))?\(all)"
        return try await connection.answer(Call(path: path)).body
    }

    /// The answer to a question in JSON.
    public func query(_ namespace: String, _ question: [UInt8]) async throws -> [UInt8] {
        let call = Call("POST", "/v1/query/\(Self.escape(namespace))", json: question)
        return try await connection.answer(call).body
    }

    /// The rows that a SELECT gives over the fields of all indexes, as JSON or CSV.
    ///
    /// - Parameter question: `{"sql":"SELECT …","params":[…]}`.
    public func sql(_ question: [UInt8], asCSV: Bool = false) async throws -> [UInt8] {
        let type: String = asCSV ? "text/csv" : "application/json"
        return try await connection.answer(Call("POST", "/v1/sql", json: question, accept: type))
            .body
    }

    /// By which fields records are found.
    public func indexes() async throws -> IndexesView { try await get("/v1/indexes") }

    /// Says by which fields those of a namespace are found; only a central node takes it.
    public func defineIndex(_ index: IndexView) async throws -> IndexesView {
        struct Definition: Encodable {
            let fields: [String]
            let text: [String]
            let parts: String
            let locale: String?
        }
        let body = Definition(
            fields: index.fields, text: index.text, parts: index.parts, locale: index.locale)
        return try await send(
            "PUT", "/v1/indexes/\(Self.escape(index.namespace))",
            body: Array(try MeshJSON.encode(body)))
    }

    /// Takes the index of a namespace away.
    public func removeIndex(of namespace: String) async throws {
        let path = "/v1/indexes/\(Self.escape(namespace))"
        _ = try await connection.answer(Call(method: "DELETE", path: path))
    }

    // MARK: Streams

    /// Changes as they come, from a cursor on; ends when the connection does.
    ///
    /// The last checkpoint is where to go on, at this server or another of its site.
    public func changes(
        since cursor: String? = nil, namespace: String? = nil, follow: Bool = true
    ) async throws -> FeedLines {
        var path = "/v1/changes?follow=\(follow)"
        if let cursor { path += "&since=\(Self.escape(cursor))" }
        if let namespace { path += "&namespace=\(Self.escape(namespace))" }
        return FeedLines(lines: try await lines(path))
    }

    /// Some of the keys whose values contradict each other, after the `next` of an earlier answer.
    public func conflicts(
        _ namespace: String? = nil, site: String? = nil, after: String? = nil
    ) async throws -> ConflictsView {
        let parameters = [("namespace", namespace), ("site", site), ("after", after)]
        let query = parameters.compactMap { name, value in
            value.map { "\(name)=\(Self.escape($0))" }
        }
        return try await get("/v1/conflicts?" + query.joined(separator: "&"))
    }

    /// Everything of a namespace with its signatures, as lines of JSON.
    public func signedExport(_ namespace: String) async throws -> AnswerLines {
        try await lines("/v1/export/\(Self.escape(namespace))")
    }

    /// The same, for what one partition of the centre holds.
    public func signedExport(_ namespace: String, partition: String) async throws -> AnswerLines {
        var client: NodeClient = self
        client.partition = partition
        return try await client.signedExport(namespace)
    }

    func lines(_ path: String) async throws -> AnswerLines {
        let call = Call(path: path, headers: [("Accept", "application/x-ndjson")])
        return AnswerLines(parts: try await connection.parts(call))
    }

    // MARK: Plumbing

    func get<T: Decodable>(_ path: String) async throws -> T {
        try Self.decode(try await connection.answer(Call(path: path)))
    }

    func send<T: Decodable>(_ method: String, _ path: String, body: [UInt8]) async throws
        -> T
    {
        try Self.decode(try await connection.answer(Call(method, path, json: body)))
    }

    static func decode<T: Decodable>(_ answer: Answer) throws -> T {
        do { return try MeshJSON.decode(T.self, from: Data(answer.body)) } catch {
            throw ClientError.unexpected("cannot decode the response: \(error)")
        }
    }

    static func escape(_ text: some StringProtocol) -> String {
        PercentEncoding.encode(String(text))
    }
}
