// SPDX-License-Identifier: Apache-2.0

@_exported public import MeshAPI
internal import MeshBasics

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// A failure to get a valid response. Errors that a server reports are thrown as `Problem`.
public enum ClientError: Error, Sendable {
    /// The server does not respond.
    case unreachable(String)
    /// The response does not conform to the API.
    case unexpected(String)
    /// The URL is not `http://HOST:PORT` or `https://HOST:PORT`.
    case badURL(String)
    /// TLS could not be set up.
    case noTLS(String)
}

/// A client for the HTTP API of one node. `SiteClient` adds failover between a site's servers.
///
/// Connections are pooled. Errors that the node reports are thrown as `Problem`.
public struct NodeClient: Sendable {
    var connection: HTTPConnection
    /// The idempotency key for writes that specify none.
    let defaultKey: String?

    /// Creates a client without connecting.
    ///
    /// - Parameter timeout: how long the server may be silent; nil for no limit.
    public init(_ endpoint: Endpoint, timeout: Duration? = nil) {
        self.init(endpoint, timeout: timeout, defaultKey: nil, ConnectionPool())
    }

    init(
        _ endpoint: Endpoint, timeout: Duration?, defaultKey: String?, _ pool: ConnectionPool,
        attempts: WriteAttempts? = nil
    ) {
        connection = HTTPConnection(endpoint: endpoint, timeout: timeout, pool: pool)
        connection.attempts = attempts
        self.defaultKey = defaultKey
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

    /// Limits fleet-wide requests to one partition (shard) of the centre; nil for all partitions.
    public var partition: String? {
        get { connection.partition }
        set { connection.partition = newValue }
    }

    // MARK: The node

    /// Every node of the mesh as this one sees it.
    ///
    /// - Parameter site: limits the list to one site; nil for all.
    public func peers(site: String? = nil) async throws -> PeersView {
        try await get("/v1/peers" + Path.site(site))
    }

    /// Every site of the mesh, those with health issues first.
    public func sites() async throws -> SitesView { try await get("/v1/sites") }

    /// The partitions of the centre; the node has to be central.
    public func partitions() async throws -> PartitionsView { try await get("/v1/partitions") }

    /// Why the node is not ready to serve apps; nil if it is.
    public func unreadiness() async throws -> String? {
        do { _ = try await connection.perform(APICall(path: "/readyz")) } catch let problem
            as Problem
            where problem.status == 503
        {
            return problem.detail.stripped
        }
        return nil
    }

    /// A summary of the node's state.
    public func status() async throws -> StatusView { try await get("/v1/status") }

    /// The digests of all scopes, or of one.
    public func digest(_ scope: String? = nil) async throws -> DigestsView {
        try await get(scope.map { "/v1/digest/\(Path.escape($0))" } ?? "/v1/digest")
    }

    /// The state of peer discovery. Needs the admin socket.
    public func discovery() async throws -> DiscoveryView { try await get("/v1/discovery") }

    /// The first reason why a node, scope or address is not in sync. Needs the admin socket.
    public func why(_ subject: String) async throws -> WhyView {
        try await get("/v1/why/\(Path.escape(subject))")
    }

    /// Runs a diagnostic request on another server. The connected node must be central.
    ///
    /// - Parameters:
    ///   - server: `NAME`, `SITE/NAME` or a node ID.
    ///   - topic: `status`, `why`, `discovery` or `logs`.
    ///   - subject: what `why` diagnoses; by default the node that is asked.
    public func ask<Answer: Decodable>(
        _ server: String, _ topic: String, subject: String? = nil
    ) async throws -> Answer {
        let about = subject.map { "&subject=\(Path.escape($0))" } ?? ""
        return try await post("/v1/ask/\(Path.escape(server))?question=\(topic)\(about)")
    }

    /// Removes the node from its mesh permanently. Needs the admin socket.
    public func leave(force: Bool = false) async throws -> LeaveView {
        try await post("/v1/leave" + (force ? "?force=true" : ""))
    }

    /// Starts an anti-entropy round with the node's peers.
    public func syncNow() async throws {
        _ = try await connection.perform(APICall(method: "POST", path: "/v1/sync"))
    }

    /// Waits up to 60 seconds until the node and its peers have each other's records. They do if
    /// the result has no `failures`.
    public func sync(waitSeconds: Int) async throws -> SyncView {
        try await sync(with: [], waitSeconds: waitSeconds)
    }

    /// Like `sync(waitSeconds:)`, but asks only the named servers or sites, if there are any.
    public func sync(with peers: [String], waitSeconds: Int) async throws -> SyncView {
        let names: String = peers.map { Path.escape($0) }.joined(separator: ",")
        let query: String = "wait=\(waitSeconds)s" + (peers.isEmpty ? "" : "&peers=\(names)")
        var call = APICall(method: "POST", path: "/v1/sync?\(query)")
        call.wait = .seconds(waitSeconds)
        return try await send(call)
    }

    /// The namespaces known to the node.
    public func namespaces() async throws -> NamespacesView { try await get("/v1/namespaces") }

    /// The scopes in which a namespace has records, in all partitions.
    public func scopes(of namespace: String) async throws -> ScopesView {
        try await get("/v1/scopes/\(Path.escape(namespace))")
    }

    /// Submits a signed namespace policy. The node must be central.
    public func define(_ namespace: String, _ document: [UInt8]) async throws -> NamespaceView {
        try await send(APICall("PUT", "/v1/namespaces/\(Path.escape(namespace))", json: document))
    }

    /// The access tokens of a site, by default the node's own.
    public func tokens(site: String? = nil) async throws -> TokensView {
        try await get("/v1/tokens" + Path.site(site))
    }

    /// Creates a token. Only this response contains its secret.
    public func makeToken(_ token: TokenView, site: String? = nil) async throws -> TokenView {
        try await send(APICall("POST", "/v1/tokens" + Path.site(site), encoding: token))
    }

    /// Revokes a token on all servers of the site.
    public func revokeToken(_ name: String, site: String? = nil) async throws {
        try await delete("/v1/tokens/\(Path.escape(name))" + Path.site(site))
    }

    /// The servers of the node's site, with their URLs.
    public func servers() async throws -> ServersView { try await get("/v1/servers") }

    // MARK: Records

    /// A record's value and metadata.
    public struct Value: Sendable {
        /// The bytes as they were written.
        public let body: [UInt8]
        /// The version, media type and other facts of the record.
        public let metadata: RecordMetadata
    }

    /// Reads a key.
    public func value(_ namespace: String, _ key: String, site: String? = nil) async throws -> Value
    {
        let response = try await connection.perform(
            APICall(path: APICall.target(namespace, key, site: site)))
        return Value(body: response.body, metadata: try RecordMetadata(response))
    }

    /// All concurrent versions of a key, starting with the one that reads return.
    public func siblings(
        _ namespace: String, _ key: String, site: String? = nil
    ) async throws -> RecordsView {
        var path = APICall.target(namespace, key, site: site)
        path += (path.contains("?") ? "&" : "?") + "siblings=all"
        var all = try RecordsView(await connection.perform(APICall(path: path)))
        while let next = all.next {
            let page: RecordsView = try await get(path + "&after=\(Path.escape(next))")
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
            "/v1/records/\(Path.escape(namespace))?limit=\(limit)&prefix=\(Path.escape(prefix))"
        if !values { path += "&values=false" }
        if let after { path += "&after=\(Path.escape(after))" }
        if let site { path += "&site=\(Path.escape(site))" }
        return try RecordsView(await connection.perform(APICall(path: path)))
    }

    // MARK: Queries

    /// Returns the records that match URL filters, as raw JSON.
    ///
    /// - Parameter parameters: pairs such as `("price", "lt.4000")` and `("order", "price.desc")`.
    public func find(
        _ namespace: String, _ parameters: [(String, String)]
    ) async throws -> [UInt8] {
        let all = parameters.map { "\(Path.escape($0))=\(Path.escape($1))" }.joined(separator: "&")
        return try await body(at: "/v1/records/\(Path.escape(namespace))?\(all)")
    }

    /// Runs a query that is given as JSON, and returns the raw JSON result.
    public func query(_ namespace: String, _ request: [UInt8]) async throws -> [UInt8] {
        let call = APICall("POST", "/v1/query/\(Path.escape(namespace))", json: request)
        return try await connection.perform(call).body
    }

    /// Runs a SELECT over the indexed fields, and returns the rows as JSON or CSV.
    ///
    /// - Parameter request: `{"sql":"SELECT …","params":[…]}`.
    public func sql(_ request: [UInt8], asCSV: Bool = false) async throws -> [UInt8] {
        let type: String = asCSV ? "text/csv" : "application/json"
        let call = APICall("POST", "/v1/sql", json: request, accept: type)
        return try await connection.perform(call).body
    }

    /// The definitions of all indexes.
    public func indexes() async throws -> IndexesView { try await get("/v1/indexes") }

    /// Defines a namespace's index. The node must be central.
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
            APICall("PUT", "/v1/indexes/\(Path.escape(index.namespace))", encoding: body))
    }

    /// Removes a namespace's index.
    public func removeIndex(of namespace: String) async throws {
        try await delete("/v1/indexes/\(Path.escape(namespace))")
    }

    // MARK: Streams

    /// Streams the changes after a cursor until the connection ends.
    ///
    /// The last checkpoint resumes the feed on any server of the same site.
    public func changes(
        since cursor: String? = nil, namespace: String? = nil, follow: Bool = true
    ) async throws -> FeedLines {
        try await changes(since: cursor, namespace: namespace, follow: follow, options: .init())
    }

    /// Streams the changes that `options` select.
    public func changes(
        since cursor: String? = nil, namespace: String? = nil, follow: Bool = true,
        options: FeedOptions
    ) async throws -> FeedLines {
        var path = "/v1/changes?follow=\(follow)" + options.parameters
        if let cursor { path += "&since=\(Path.escape(cursor))" }
        if let namespace { path += "&namespace=\(Path.escape(namespace))" }
        return FeedLines(lines: try await lines(path))
    }

    /// A page of keys with conflicting values. Pass the previous page's `next` as `after`.
    public func conflicts(
        _ namespace: String? = nil, site: String? = nil, after: String? = nil
    ) async throws -> ConflictsView {
        let parameters = [("namespace", namespace), ("site", site), ("after", after)]
        let query = parameters.compactMap { name, value in
            value.map { "\(name)=\(Path.escape($0))" }
        }
        return try await get("/v1/conflicts?" + query.joined(separator: "&"))
    }

    /// Exports a namespace with its signatures, as lines of JSON.
    public func signedExport(_ namespace: String) async throws -> ResponseLines {
        try await lines("/v1/export/\(Path.escape(namespace))")
    }

    /// The same, for what one partition of the centre holds.
    public func signedExport(_ namespace: String, partition: String) async throws -> ResponseLines {
        var client: NodeClient = self
        client.partition = partition
        return try await client.signedExport(namespace)
    }

    func lines(_ path: String) async throws -> ResponseLines {
        let call = APICall(path: path, headers: [("Accept", "application/x-ndjson")])
        return ResponseLines(parts: try await connection.parts(call))
    }

    // MARK: Plumbing

    func get<T: Decodable>(_ path: String) async throws -> T {
        try await send(APICall(path: path))
    }

    func body(at path: String) async throws -> [UInt8] {
        try await connection.perform(APICall(path: path)).body
    }

    func post<T: Decodable>(_ path: String) async throws -> T {
        try await send(APICall(method: "POST", path: path))
    }

    func delete(_ path: String) async throws {
        _ = try await connection.perform(APICall(method: "DELETE", path: path))
    }

    func send<T: Decodable>(_ call: APICall) async throws -> T {
        try Self.decode(try await connection.perform(call))
    }

    static func decode<T: Decodable>(_ response: APIResponse) throws -> T {
        do { return try MeshJSON.decode(T.self, from: Data(response.body)) } catch {
            throw ClientError.unexpected("cannot decode the response: \(error)")
        }
    }
}
