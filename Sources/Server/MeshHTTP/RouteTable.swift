// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshContent
internal import MeshHTTPServer
internal import MeshReplication
internal import MeshTrust
internal import NIOHTTP1

/// All routes, so that they are seen at once. Content itself, under `/content/`, is served by
/// `ContentFileResource`.
enum RouteTable {
    /// A route with the names that the path of a request has for it.
    struct Match: Sendable {
        let route: Route
        let names: [String]
    }

    static let all = records + ofServers + ofApps + trust + content + ofConsole

    /// By the word that tells them apart best: the one after `v1`.
    private static let byWord = Dictionary(grouping: all) { word(of: Route.split($0.template)) }

    private static func word(of path: [String]) -> String {
        path.first == "v1" && path.count > 1 ? path[1] : path.first ?? ""
    }

    /// What a request asks for.
    ///
    /// - Throws: a problem, or `MethodRefused`.
    static func match(_ request: Request) throws -> Match {
        let path = Route.split(request.path)
        var allowed: [HTTPMethod] = []
        for route in byWord[word(of: path)] ?? [] {
            guard let names = try route.names(in: path) else { continue }
            let isHead = route.method == .GET && request.method == .HEAD
            if isHead || route.method == request.method {
                try route.check(request)
                return Match(route: route, names: names)
            }
            allowed += route.method == .GET ? [.GET, .HEAD] : [route.method]
        }
        guard allowed.isEmpty else {
            throw MethodRefused(
                path: request.path, method: request.method, allowed: allowed + [.OPTIONS])
        }
        throw Problem.notFound(
            "there is nothing at \(request.path); /v1/openapi.json lists the routes")
    }

    private static let forAnybody = Set(all.filter { $0.need == .anybody }.map(\.template))

    /// Whether a request needs no token, wherever it comes from.
    static func isForAnybody(_ request: Request) -> Bool {
        [.GET, .HEAD].contains(request.method) && forAnybody.contains(request.path)
    }

    /// What the port for monitors serves.
    static let ofMonitors: Set = ["/metrics", "/livez", "/readyz"]

    // MARK: Records

    private static let writing = ["site", "ack", "wait"]

    private static let records: [Route] = [
        Route(
            .GET, "/v1/records/{namespace}",
            query: QueryResource.listParameters + QueryResource.parameters, takesFilters: true
        ) { api, call in try api.queries.find(call) { try api.records.list(call) } },
        .later(.POST, "/v1/query/{namespace}", disk: .reads) { try $0.queries.post($1) },
        .later(.POST, "/v1/sql", disk: .reads) { try await $0.sql.post($1) },
        .later(.GET, "/v1/statements") { try $0.sql.list($1) },
        Route(.GET, "/v1/statements/{name}", takesFilters: true) { api, call in
            .later { try await api.sql.run(call) }
        },
        .later(.PUT, "/v1/statements/{name}", for: .operators) { try await $0.sql.put($1) },
        .later(.DELETE, "/v1/statements/{name}", for: .operators) { try await $0.sql.delete($1) },
        .later(.GET, "/v1/schemas/{namespace}") { try $0.schemas.get($1) },
        .later(.PUT, "/v1/schemas/{namespace}", for: .operators) { try await $0.schemas.put($1) },
        .later(.DELETE, "/v1/schemas/{namespace}", for: .operators) {
            try await $0.schemas.delete($1)
        },
        .later(.GET, "/v1/indexes") { try $0.indexes.list($1) },
        .later(.GET, "/v1/indexes/{namespace}") { try $0.indexes.get($1) },
        .later(.PUT, "/v1/indexes/{namespace}", for: .operators) { try await $0.indexes.put($1) },
        .later(.DELETE, "/v1/indexes/{namespace}", for: .operators) {
            try await $0.indexes.delete($1)
        },
        Route(.GET, "/v1/records/{namespace}/{key*}", query: ["site", "siblings", "after"]) {
            try $0.records.get($1)
        },
        Route(.PUT, "/v1/records/{namespace}/{key*}", query: writing, body: .record) {
            try $0.writes.put($1)
        },
        Route(.DELETE, "/v1/records/{namespace}/{key*}", query: writing) {
            try $0.writes.delete($1)
        },
        Route(.PATCH, "/v1/records/{namespace}/{key*}", query: writing, body: .record) {
            try $0.writes.patch($1)
        },
        Route(.POST, "/v1/records/{namespace}/{key*}/increment", query: writing) {
            try $0.writes.increment($1)
        },
        Route(.POST, "/v1/batch", query: writing, body: .batch) { try $0.writes.batch($1) },
        .later(.GET, "/v1/acknowledgements/{scope}/{place}", query: ["ack", "wait", "also"]) {
            try await $0.acknowledgements.get($1)
        },
        .later(
            .GET, "/v1/changes",
            query: ["namespace", "site", "prefix", "since", "follow", "values"]
        ) { try $0.changes.get($1) },
        .later(.POST, "/v1/changes", body: .progress, disk: .reads) { try $0.feedPages.post($1) },
        .later(.POST, "/v1/changes/backlog", body: .progress, disk: .reads) {
            try $0.feedPages.backlog($1)
        },
        .later(.GET, "/v1/conflicts", query: ["namespace", "site", "after", "limit"]) {
            try $0.records.conflicts($1)
        },
        Route(.GET, "/v1/digest") { api, call in .read { try api.fleet.digests(call) } },
        Route(.GET, "/v1/digest/{scope}") { api, call in
            .read { try api.fleet.digests(call) }
        },
        Route(.GET, "/v1/namespaces", disk: .diagnostics) { api, call in
            .read { try api.namespaces.list(call) }
        },
        .later(
            .PUT, "/v1/namespaces/{namespace}", for: .writes(NamespacePolicy.meshNamespace)
        ) { try await $0.namespaces.define($1) },
        Route(.GET, "/v1/openapi.json") { _, _ in .now(.json(bytes: OpenAPI.document)) },
        Route(.GET, "/v1/export/{namespace}", for: .operators) { api, call in
            .read { try api.namespaces.export(call) }
        },
    ]

    // MARK: The server and its peers

    private static let mesh = Route.Need.reads(NamespacePolicy.meshNamespace)
    private static let viewing = Route.Need.operatorGrant(.read)
    private static let acting = Route.Need.operatorGrant(.write)

    private static let ofServers: [Route] = [
        .later(.GET, "/metrics", for: mesh, disk: .diagnostics) { api, _ in
            try await api.metrics.scrape()
        },
        .polled("/v1/peers", query: ["site"], for: mesh) { try await $0.fleet.peers($1) },
        .later(
            .POST, "/v1/ask/{server*}", query: ["question", "subject"], for: viewing,
            disk: .diagnostics
        ) {
            try await $0.fleet.ask($1)
        },
        .polled("/v1/sites", for: mesh) { api, _ in try await api.fleet.sites() },
        .polled("/v1/partitions", for: mesh) { api, _ in
            try .json(try await api.node.partitions.directory.list())
        },
        .polled("/v1/status", for: mesh) { api, _ in try await api.fleet.status() },
        .later(.GET, "/v1/discovery", for: viewing, disk: .diagnostics) { api, _ in
            try await api.fleet.discovery()
        },
        .later(.GET, "/v1/why/{subject*}", for: viewing, disk: .diagnostics) {
            try await $0.fleet.why($1)
        },
        .later(.POST, "/v1/leave", query: ["force"], for: .operators) {
            try await $0.fleet.leave($1)
        },
        .later(.GET, "/v1/backup", query: ["content"], for: .operators) {
            try await $0.backups.get($1)
        },
        Route(.POST, "/v1/sync", for: acting) { api, _ in .now(api.fleet.sync()) },
        .later(.POST, "/v1/unlock/{server*}", query: ["from"], for: .operators, disk: .reads) {
            api, call in
            try await api.enrolments.unlock(try await api.fleet.server(call), call)
        },
    ]

    private static let ofConsole: [Route] = [
        Route(.GET, "/v1/whoami") { .now(try $0.caller.get($1)) },
        .later(.GET, "/v1/history", for: mesh, disk: .diagnostics) { api, _ in
            try .json(api.node.activity.history())
        },
        .later(.GET, "/v1/events", for: mesh, disk: .diagnostics) {
            try .json($0.node.activity.events(as: $1.access))
        },
    ]

    // MARK: Apps

    private static let ofApps: [Route] = [
        .later(.GET, "/livez", for: .anybody) { api, _ in await api.servers.liveness() },
        .later(.GET, "/readyz", for: .anybody) { api, _ in await api.servers.readiness() },
        .later(.GET, "/v1/servers", for: .anybody) { api, _ in try await api.servers.list() },
        Route(.GET, "/client.js", for: .anybody) { .now(try $0.servers.browserClient($1)) },
        Route(.POST, "/v1/session") { .now($0.tokens.beginSession($1)) },
        Route(.DELETE, "/v1/session") { api, _ in .now(api.tokens.endSession()) },
        .later(.GET, "/v1/tokens", query: ["site"], for: .operators) { try $0.tokens.list($1) },
        .later(.POST, "/v1/tokens", query: ["site"], for: .operators) {
            try await $0.tokens.post($1)
        },
        .later(.DELETE, "/v1/tokens/{name}", query: ["site"], for: .operators) {
            try await $0.tokens.delete($1)
        },
    ]

    // MARK: Trust

    private static let enrolment = Route.Need.writes(NamespacePolicy.meshNamespace)
    private static let revocation = Route.Need.writes(Revocation.namespace)

    private static let trust: [Route] = [
        .later(.GET, "/v1/certificates", for: revocation) { api, _ in
            try api.enrolments.allCertificates()
        },
        .later(.GET, "/v1/certificates/{server*}", for: revocation) {
            try $0.enrolments.certificates(try await $0.fleet.server($1))
        },
        .later(.GET, "/v1/enrolments", for: enrolment, disk: .diagnostics) { api, _ in
            try await api.enrolments.list()
        },
        .later(.POST, "/v1/enrolments", for: enrolment) { try $0.enrolments.post($1) },
        .later(.POST, "/v1/erasure-previews", for: .operators, body: .batch, disk: .reads) {
            try await $0.erasures.preview($1)
        },
        .later(.POST, "/v1/erasures", for: .operators) { try await $0.erasures.post($1) },
        .later(.GET, "/v1/erasures", for: viewing) { api, _ in try await api.erasures.list() },
        .later(.GET, "/v1/erasures/{erasure}", for: viewing) { try await $0.erasures.get($1) },
        .later(.GET, "/v1/fleet-changes", for: mesh) { api, _ in try await api.fleetChanges.list()
        },
        .later(.POST, "/v1/fleet-changes", for: enrolment) { try await $0.fleetChanges.post($1) },
        .later(.GET, "/v1/root", for: mesh) { api, _ in try api.root.get() },
        .later(.PUT, "/v1/root", for: enrolment) { try $0.root.put($1) },
        .later(.PUT, "/v1/secret", for: .operators) { try $0.root.putSecret($1) },
        .later(.GET, "/v1/revocations", for: .reads(Revocation.namespace)) { api, _ in
            try api.revocations.list()
        },
        .later(.GET, "/v1/revocations/{server*}", query: ["since"], for: revocation) {
            try $0.revocations.plan(
                try await $0.fleet.server($1), $1, peers: try await $0.node.fleet.peers().peers)
        },
        .later(.POST, "/v1/revocations", for: revocation) { try await $0.revocations.post($1) },
    ]

    // MARK: Content

    private static let reading = Route.Need.reads(ContentSpecification.namespace)
    private static let publishing = Route.Need.writes(ContentSpecification.namespace)

    private static let content: [Route] = [
        .polled("/v1/content", for: reading) { api, _ in try await api.channels.list() },
        .later(.GET, "/v1/content/manifests/{manifest}", for: reading) {
            try await $0.releases.manifest($1)
        },
        .later(.GET, "/v1/content/latest/{channel}", for: reading) {
            try await $0.releases.latest($1)
        },
        .later(.GET, "/v1/content/releases/{channel}/{release}", for: reading) {
            try await $0.releases.release($1)
        },
        .later(.GET, "/v1/content/chunks/{manifest}", query: ["places"], for: reading) {
            try await $0.releases.chunks($1)
        },
        .later(.POST, "/v1/content/begin", for: publishing, body: .publication) {
            try await $0.releases.begin($1)
        },
        .later(
            .POST, "/v1/content/chunks/{manifest}", query: ["places"], for: publishing,
            body: .publication
        ) { try await $0.releases.upload($1) },
        .later(.POST, "/v1/content/commit", for: publishing, body: .publication) {
            try await $0.releases.commit($1)
        },
        .later(.POST, "/v1/content/rollback/{channel}", for: acting) {
            try await $0.channels.rollBack($1)
        },
        .later(.POST, "/v1/content/verify/{channel}", for: acting) {
            try await $0.channels.verify($1)
        },
        .later(.POST, "/v1/content/prune/{channel}", query: ["dry_run"], for: acting) {
            try await $0.releases.prune($1)
        },
    ]
}
