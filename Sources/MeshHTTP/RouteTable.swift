// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshContent
internal import MeshReplication
internal import MeshTrust
internal import NIOHTTP1

/// All routes, so that they are seen at once. Content itself, under `/content/`, is served by
/// `ContentReply`.
enum RouteTable {
    /// A route with the names that the path of a request has for it.
    struct Match: Sendable {
        let route: Route
        let names: [String]
    }

    static let all = records + ofServers + ofApps + trust + content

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
        throw Problem.notFound("there is nothing at \(request.path)")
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
            query: ["site", "prefix", "after", "limit"] + Routes.questionParameters,
            takesFilters: true
        ) { try $0.list($1) },
        Route(.POST, "/v1/query/{namespace}") { try $0.query($1) },
        Route(.POST, "/v1/sql") { try $0.insight($1) },
        .later(.GET, "/v1/statements") { routes, call in
            try Routes.json(try routes.allStatements(call.access))
        },
        Route(.GET, "/v1/statements/{name}", takesFilters: true) { try $0.runStatement($1) },
        .later(.PUT, "/v1/statements/{name}", for: .operators) { try await $0.defineStatement($1) },
        .later(.DELETE, "/v1/statements/{name}", for: .operators) {
            try await $0.removeStatement($1)
        },
        .later(.GET, "/v1/schemas/{namespace}") { routes, call in try routes.schema(call) },
        .later(.PUT, "/v1/schemas/{namespace}", for: .operators) {
            try await $0.defineSchema($1)
        },
        .later(.DELETE, "/v1/schemas/{namespace}", for: .operators) {
            try await $0.removeSchema($1)
        },
        .later(.GET, "/v1/indexes") { routes, call in
            try Routes.json(try routes.indexes(call.access))
        },
        .later(.PUT, "/v1/indexes/{namespace}", for: .operators) { try await $0.define($1) },
        .later(.DELETE, "/v1/indexes/{namespace}", for: .operators) { try await $0.undefine($1) },
        Route(.GET, "/v1/records/{namespace}/{key*}", query: ["site", "siblings"]) {
            try $0.read($1)
        },
        Route(
            .PUT, "/v1/records/{namespace}/{key*}", query: writing, body: .record
        ) { try $0.write($1) },
        Route(.DELETE, "/v1/records/{namespace}/{key*}", query: writing) {
            try $0.write($1)
        },
        Route(.PATCH, "/v1/records/{namespace}/{key*}", query: writing, body: .record) {
            try $0.patch($1)
        },
        Route(.POST, "/v1/records/{namespace}/{key*}/increment", query: writing) {
            try $0.increment($1)
        },
        Route(.POST, "/v1/batch", query: writing, body: .batch) { try $0.batch($1) },
        Route(
            .GET, "/v1/acknowledgements/{scope}/{place}",
            query: ["ack", "wait", "also"]
        ) { try $0.acknowledgement($1) },
        Route(
            .GET, "/v1/changes",
            query: ["namespace", "site", "prefix", "since", "follow", "values"]
        ) { routes, call in .read { try routes.changes(call) } },
        Route(.GET, "/v1/conflicts", query: ["namespace", "site", "after", "limit"]) {
            routes, call in .read { try routes.conflicts(call) }
        },
        Route(.GET, "/v1/digest") { routes, call in .read { try routes.digest(call) } },
        Route(.GET, "/v1/digest/{scope}") { routes, call in .read { try routes.digest(call) } },
        Route(.GET, "/v1/namespaces") { routes, call in
            .read { try Routes.json(try routes.namespaces(call.access)) }
        },
        .later(
            .PUT, "/v1/namespaces/{namespace}", for: .writes(NamespacePolicy.meshNamespace)
        ) { try await $0.createNamespace($1) },
        Route(.GET, "/v1/openapi.json") { _, _ in .now(Routes.json(bytes: OpenAPI.document)) },
        Route(.GET, "/v1/export/{namespace}", for: .operators) { routes, call in
            .read { try routes.export(namespace: call.name) }
        },
    ]

    // MARK: The server and its peers

    private static let mesh = Route.Need.reads(NamespacePolicy.meshNamespace)

    private static let ofServers: [Route] = [
        .later(.GET, "/metrics", for: mesh) { routes, _ in
            Routes.plain(try await routes.metrics(), type: "text/plain; version=0.0.4")
        },
        .later(.GET, "/v1/peers", query: ["site"], for: mesh) { routes, call in
            let site = try Routes.site(call.request.parameter("site"))
            let view = try await routes.peers(of: site)
            return Routes.json { view.write(to: &$0) }
        },
        .later(
            .POST, "/v1/ask/{server*}", query: ["question", "subject"], for: .operators
        ) { try await $0.ask($1) },
        .later(.GET, "/v1/sites", for: mesh) { routes, _ in
            let view = try await routes.sites()
            return Routes.json { view.write(to: &$0) }
        },
        .later(.GET, "/v1/status", for: mesh) { routes, _ in
            try Routes.json(try await routes.status())
        },
        .later(.GET, "/v1/discovery", for: .operators) { routes, _ in
            try Routes.json(try await routes.discovery())
        },
        .later(.GET, "/v1/why/{subject*}", for: .operators) { routes, call in
            try Routes.json(try await routes.why(try Routes.subject(call.last)))
        },
        .later(.POST, "/v1/leave", query: ["force"], for: .operators) { routes, call in
            try await routes.leave(isForced: call.request.parameter("force") == "true")
        },
        Route(.POST, "/v1/sync", for: .operators) { routes, _ in
            routes.node.syncNow()
            return .now(Response(status: .accepted))
        },
        .later(.POST, "/v1/unlock/{server*}", query: ["from"], for: .operators) { routes, call in
            let host = call.request.parameter("from")
            return try await routes.unlock(try Routes.subject(call.last), from: host)
        },
    ]

    // MARK: Apps

    private static let ofApps: [Route] = [
        .later(.GET, "/livez", for: .anybody) { routes, _ in await routes.lives() },
        .later(.GET, "/readyz", for: .anybody) { routes, _ in await routes.isReady() },
        .later(.GET, "/v1/servers", for: .anybody) { routes, _ in try await routes.servers() },
        Route(.GET, "/client.js", for: .anybody) { _, _ in .now(Routes.clientModule) },
        Route(.POST, "/v1/session") { .now(try $0.beginSession($1)) },
        Route(.DELETE, "/v1/session") { routes, _ in .now(routes.endSession()) },
        .later(.GET, "/v1/tokens", query: ["site"], for: .operators) { try $0.tokens($1) },
        .later(.POST, "/v1/tokens", query: ["site"], for: .operators) {
            try await $0.makeToken($1)
        },
        .later(.DELETE, "/v1/tokens/{name}", query: ["site"], for: .operators) {
            try await $0.revokeToken($1)
        },
    ]

    // MARK: Trust

    private static let enrolment = Route.Need.writes(NamespacePolicy.meshNamespace)
    private static let revocation = Route.Need.writes(Revocation.namespace)

    private static let trust: [Route] = [
        .later(.GET, "/v1/certificates", for: revocation) { routes, _ in
            try Routes.json(try routes.allCertificates())
        },
        .later(.GET, "/v1/certificates/{server*}", for: revocation) { routes, call in
            try Routes.json(try await routes.certificates(try Routes.subject(call.last)))
        },
        .later(.GET, "/v1/enrolments", for: enrolment) { routes, _ in
            try Routes.json(await routes.enrolments())
        },
        .later(.POST, "/v1/enrolments", for: enrolment) { try $0.approve($1.request) },
        .later(.GET, "/v1/root", for: mesh) { routes, _ in try routes.root() },
        .later(.PUT, "/v1/root", for: enrolment) { try $0.adopt($1.request) },
        .later(.PUT, "/v1/secret", for: .operators) { try $0.secret($1.request) },
        .later(.GET, "/v1/revocations", for: .reads(Revocation.namespace)) { routes, _ in
            try Routes.json(try routes.revocations())
        },
        .later(.GET, "/v1/revocations/{server*}", query: ["since"], for: revocation) {
            routes, call in
            let since = call.request.parameter("since")
            return try Routes.json(
                try await routes.plan(try Routes.subject(call.last), since: since))
        },
        .later(.POST, "/v1/revocations", for: revocation) { try await $0.revoke($1.request) },
    ]

    // MARK: Content

    private static let reading = Route.Need.reads(ContentSpecification.namespace)
    private static let publishing = Route.Need.writes(ContentSpecification.namespace)

    private static let content: [Route] = [
        .later(.GET, "/v1/content", for: reading) { routes, _ in try await routes.content() },
        .later(.GET, "/v1/content/manifests/{manifest}", for: reading) {
            try await $0.manifest($1.name)
        },
        .later(.GET, "/v1/content/latest/{channel}", for: reading) {
            try await $0.latest($1.name)
        },
        .later(.GET, "/v1/content/releases/{channel}/{release}", for: reading) {
            try await $0.release($1.last, of: $1.name)
        },
        .later(.GET, "/v1/content/chunks/{manifest}", query: ["places"], for: reading) {
            try await $0.chunks($1)
        },
        .later(.POST, "/v1/content/begin", for: publishing, body: .publication) {
            try await $0.begin($1.request)
        },
        .later(
            .POST, "/v1/content/chunks/{manifest}", query: ["places"], for: publishing,
            body: .publication
        ) { try await $0.insert($1) },
        .later(.POST, "/v1/content/commit", for: publishing, body: .publication) {
            try await $0.commit($1.request)
        },
        .later(.POST, "/v1/content/rollback/{channel}", for: .operators) {
            try await $0.rollBack($1.name)
        },
        .later(.POST, "/v1/content/verify/{channel}", for: .operators) {
            try await $0.verify($1.name)
        },
    ]
}
