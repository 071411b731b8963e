// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshReplication
internal import MeshTrust
internal import NIOHTTP1

/// `/v1/incidents`: events that may have lost or duplicated data, such as a rolled-back or cloned
/// server. Each is a health issue until an operator acknowledges it.
enum IncidentResource {
    static let routes: [Route] = [
        Route(
            .GET, "/v1/incidents", summary: "List incidents.", permission: .operatorGrant(.read),
            placement: .allShards { gather in
                let parts = try await gather.parts(IncidentsView.self)
                // Take each incident only from the shard that owns its site. Each shard's central
                // servers also form a site, whose incidents come from that shard.
                let all: [IncidentView] = parts.byShard.flatMap { shard, view in
                    view.incidents.filter { incident in
                        let isShard: Bool = parts.byShard[incident.site] != nil
                        return shard
                            == (isShard
                                ? incident.site : parts.map.ownedRange(of: incident.site).owner)
                    }
                }
                return try .json(IncidentsView(all))
            }, parameters: [.site],
            responses: [
                .json(
                    200, "The incidents.",
                    schema: .object(required: ["incidents": .list(schema, "The open ones first.")]))
            ],
            handler: .task { try .json(try await $0.incidents.list(site: Call.site($1.site))) }),
        Route(
            .GET, "/v1/incidents/\(id)", summary: "Show what an incident has affected.",
            permission: .operatorGrant(.read), placement: .site, parameters: [.site],
            responses: [.json(200, "The incident.", schema: schema)],
            handler: .task {
                try .json(
                    try await $0.incidents.show($1.name, site: Call.site($1.site), as: $1.access))
            }),
        Route(
            .POST, "/v1/incidents/\(id)/acknowledgement", summary: "Acknowledge an incident.",
            permission: .operatorGrant(.write), placement: .site, parameters: [.site],
            responses: [.json(200, "The incident is no longer a health issue.", schema: schema)],
            handler: .task {
                try .json(try await $0.incidents.acknowledge($1.name, site: Call.site($1.site)))
            }),
    ]

    private static let id: PathVariable = PathVariable(
        name: "incident", description: "The incident's ID.",
        schema: .string(matching: "[a-z_]+-[0-9a-f]{8}"))

    private static let record: Schema = .object(
        required: ["scope": .text("The namespace and its audience.")],
        optional: [
            "key": .text("Absent if this server does not hold it, or the client may not read it."),
            "series": .text("The series of a repeated receipt number."),
            "number": .count("The repeated number."),
        ])

    private static let schema: Schema = .named(
        "Incident",
        .object(
            required: [
                "id": .text("The kind and the start of the server's node ID."),
                "kind": .text(
                    "rollback, fork, clone, floor_breached, number_repeated or discarded."),
                "site": .text("The site whose health it belongs to."),
                "server": .text("The server whose writes are affected, as SITE/NAME."),
                "count": .count("Affected records, or the minutes in which a clone was seen."),
                "complete": .flag("False if the count is only a lower bound."),
                "noticed": .count("When damage was last found, in milliseconds since 1970."),
                "reporters": .list(.text("SITE/NAME."), "Up to 16 servers that found it."),
                "message": .text("What has happened, and what to do."),
            ],
            optional: [
                "acknowledged": .count("In milliseconds since 1970. Absent while it is open."),
                "records": .list(record, "Up to 50 affected records. A list omits them."),
            ]))
}
