// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import NIOHTTP1

/// `/v1/leases`: services that run once per site, and the events that they consume.
struct LeaseResource: Sendable {
    let leases: SiteLeases
    let sites: KnownSites

    func renew(_ call: Call) async throws -> Response {
        let request = try call.request.json(LeaseRequest.self, members: ["instance", "majority"])
        try Self.check(instance: request.instance)
        let state: LeaseState = try await leases.renew(call.name, request, as: call.access)
        return Response.json { (writer: inout JSONWriter) in state.write(to: &writer) }
    }

    func release(_ call: Call) throws {
        guard let instance = call.request.parameter("instance") else {
            throw Problem(.badQuery, "the parameter 'instance' is missing")
        }
        try leases.release(call.name, instance: instance, as: call.access)
    }

    func nextEvent(_ call: Call) async throws -> Response {
        let request = try call.request.json(
            EventRequest.self,
            members: ["instance", "majority", "namespace", "prefix", "done", "failed"])
        try Self.check(instance: request.instance)
        guard try !sites.isCentreOfOthers() else {
            throw Problem(
                .badSite,
                "a consumer runs at a site; at the centre, use a lease and POST /v1/changes")
        }
        let next = try await leases.nextEvent(call.name, request, as: call.access)
        let event: EventResponse.Event? = next.event.map {
            EventResponse.Event(
                id: $0.id, isRepeat: $0.isRepeat,
                record: RecordView(change: $0.record, hasValue: true))
        }
        let response = EventResponse(lease: next.lease, event: event)
        return Response.json { (writer: inout JSONWriter) in response.write(to: &writer) }
    }

    func list(_ call: Call) async throws -> Response {
        let view: LeasesView = try await leases.directory.list(site: call.site, as: call.access)
        var response: Response = try .json(view)
        if let warning = try sites.warning(about: call.site) { response.addWarning(warning) }
        return response
    }

    /// A schema counts characters, which are bytes only in ASCII.
    private static func check(instance: String) throws {
        guard instance.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f }) else {
            throw Problem(.badJSON, "'instance' must be visible ASCII")
        }
    }
}

extension LeaseResource {
    static let routes: [Route] = [
        Route(
            .GET, "/v1/leases", summary: "List a site's leases. The caller needs `_leases:r`.",
            permission: .authenticated, placement: .site, parameters: [.site],
            responses: [.json(200, "The leases, with their holders and failed events.")],
            handler: .task { try await $0.leases.list($1) }),
        Route(
            .POST, "/v1/leases/\(.lease)",
            summary: "Claim or renew a lease, every 500 ms. The caller needs `_leases:w`.",
            permission: .authenticated, placement: .local, traits: [.unaudited],
            body: .json(
                .object(
                    ["instance": instance, "majority": majority], required: ["instance"],
                    isClosed: true)),
            responses: [.json(200, "`held`, `fence`, `holder` and `ttl_ms`.")],
            handler: .task { try await $0.leases.renew($1) }),
        Route(
            .DELETE, "/v1/leases/\(.lease)", summary: "Release a lease, or withdraw a claim.",
            permission: .authenticated, placement: .local, traits: [.unaudited],
            parameters: [Parameter.query("instance", "The instance.", schema: .anyText).required],
            responses: [.done], handler: .action { try $0.leases.release($1) }),
        Route(
            .POST, "/v1/leases/\(.lease)/events",
            summary: "Renew a lease, report the last event, and wait up to a second for the next.",
            permission: .authenticated, placement: .local, traits: [.unaudited],
            body: .json(eventRequest),
            responses: [.json(200, "The lease's members, and `event`: `id`, `repeat`, `record`.")],
            handler: .task { try await $0.leases.nextEvent($1) }),
        Route(
            .DELETE, "/v1/leases/\(.lease)/events/\(PathVariable(name: "id"))",
            summary: "Make a service give up a failed event.",
            permission: .authenticated, placement: .site, parameters: [.site], responses: [.done],
            handler: .action { api, call in
                try await api.leases.leases.directory.drop(
                    call.lastPathVariable, of: call.name, site: call.site, as: call.access)
            }),
        Route(
            .DELETE, "/v1/leases/\(.lease)/records",
            summary: "Retire a service that has stopped, and forget its progress.",
            permission: .authenticated, placement: .site, parameters: [.site], responses: [.done],
            handler: .action { api, call in
                try await api.leases.leases.directory.retire(
                    call.name, site: call.site, asking: api.inquiries.remote, as: call.access)
            }),
    ]

    private static let instance: Schema = [
        "type": "string", "pattern": "^[!-~]+$", "minLength": 1, "maxLength": 64,
        "description": "A random ID of the process, in visible ASCII.",
    ]
    private static let majority: Schema = .nullable(
        "boolean", "Hold only while most servers are reachable.")
    private static let eventRequest: Schema = {
        let failure: Schema = .object(
            required: ["id": .text("The previous event."), "error": .text("Why it failed.")])
        let members: [String: Schema] = [
            "instance": instance, "majority": majority,
            "namespace": .string(matching: Syntax.namespace),
            "prefix": .nullable("string", "Only keys with this prefix."),
            "done": .nullable("string", "The previous event, if it was handled."),
            "failed": ["oneOf": [failure, ["type": "null"]]],
        ]
        return .object(members, required: ["instance", "namespace"], isClosed: true)
    }()
}

extension PathVariable {
    fileprivate static let lease: PathVariable = PathVariable(
        name: "name", description: "The name of the service.",
        schema: .string(matching: Syntax.name))
}
