// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshHTTPServer
internal import MeshReplication
internal import NIOHTTP1

/// `/v1/rights`. A server's rights are the part of a bounded counter that it may subtract. The API
/// text calls a decrement a sale.
///
/// A server that shuts down lends its rights to a neighbour, their `holder`. If it dies instead,
/// they are stranded until an operator releases them to the site's oldest server, the `heir`.
struct RightsResource: Sendable {
    let service: RightsService
    let remote: RemoteInquiries

    func site(_ call: Call) async throws -> Response {
        if let site = try Call.site(call.site), let reply = try await remote.rights(of: site) {
            return Response(relaying: reply)
        }
        return try .json(try await service.site())
    }

    func holders(_ call: Call) throws -> Response {
        try .json(
            try service.holders(of: try call.key(), in: call.name, site: call.site, as: call.access)
        )
    }

    /// Releases the rights of the server that the path names. The centre relays this to its site.
    func release(_ call: Call) async throws -> Response {
        let server: String = try call.subject()
        if let reply = try await remote.releaseRights(of: server) {
            return Response(relaying: reply)
        }
        return try .json(try await service.release(server))
    }
}

extension RightsResource {
    static let routes: [Route] = [
        Route(
            .GET, "/v1/rights",
            summary: "List a site's servers and their stranded counter rights.",
            permission: .operatorGrant(.read), placement: .site, parameters: [.site],
            responses: [.json(200, "The servers.", schema: siteSchema)],
            handler: .task { try await $0.rights.site($1) }),
        Route(
            .GET, "/v1/rights/\(.namespace)/\(rest: .key)",
            summary: "Show which servers may subtract how much of a counter.",
            permission: .authenticated, placement: .site, parameters: [.site],
            responses: [.json(200, "The holders.", schema: counterSchema)],
            handler: .inline { api, call in
                try api.notices.annotated(.read { try api.rights.holders(call) }, to: call)
            }),
        Route(
            .POST, "/v1/rights-releases/\(rest: .server)",
            summary: "Release the counter rights of a server that is switched off.",
            permission: .operatorGrant(.write), placement: .serverIfQualified,
            responses: [.json(200, "The rights are released.", schema: siteSchema)],
            handler: .task { try await $0.rights.release($1) }),
        Route(
            .POST, "/v1/rights-resumption",
            summary: "Use this server's counter rights although it has not caught up.",
            permission: .operatorGrant(.write), placement: .local,
            responses: [.json(200, "The server uses its rights.", schema: siteSchema)],
            handler: .task { api, _ in try .json(try await api.rights.service.resume()) }),
    ]

    private static let siteSchema: Schema = {
        let server: Schema = .object(
            required: [
                "server": .text("SITE/NAME."),
                "reachable": .flag("Whether it seems to be running."),
                "released": .flag("Whether an operator has released its rights."),
                "stranded": .count("Counters to which it holds rights while it is unreachable."),
            ], optional: ["holder": .text("The server to which it has handed its rights.")])
        return .named(
            "SiteRights",
            .object(
                required: [
                    "servers": .list(server, "The one with the oldest ticket first."),
                    "complete": .flag("False if not all counters were examined."),
                ],
                optional: [
                    "heir": .text("The server that uses released rights."),
                    "catching_up": .text("The responding server, while it may lack sales."),
                ]))
    }()

    private static let counterSchema: Schema = {
        let holder: Schema = .object(
            required: [
                "server": .text("SITE/NAME, or the start of a node ID."),
                "rights": .count("How much it may subtract."),
            ],
            optional: [
                "reachable": .flag("Absent if this server does not observe it."),
                "set_aside": .flag("Present if only the centre may use these rights."),
            ])
        return .named(
            "CounterRights",
            .object(
                required: [
                    "value": ["type": "integer", "description": "The counter's value."],
                    "holders": .list(holder, "The richest first, and then what is set aside."),
                ], optional: ["stale": ShardSchemas.stale]))
    }()
}
