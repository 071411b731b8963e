// SPDX-License-Identifier: Apache-2.0

/// The schemas of `/v1/whoami`, `/v1/history` and `/v1/events`.
enum ConsoleSchemas {
    static let caller: Schema = .named(
        "Caller",
        .versioned(
            required: [
                "kind": ["type": "string", "enum": ["admin", "local", "token"]],
                "identity": .text("Callers with the same identity share their idempotency keys."),
                "mesh": .text("The mesh's name."), "site": .text("The server's site."),
                "node": .text("The server's name."), "role": FleetSchemas.role,
                "shares_origin": .flag("Whether published pages have the API's origin."),
            ],
            optional: [
                "token": AppSchemas.token,
                "operator": ["type": "string", "enum": ["view", "act"]],
                "listen_url": .text("Where the API listens. Only on the admin socket."),
                "page_port": [
                    "type": "integer",
                    "description": "The port of published pages, if `content.listen` is `auto`.",
                ],
            ]))

    static let history: Schema = {
        let sample: Schema = .object(
            required: [
                "time_ms": .count("Milliseconds since 1970."),
                "written": .count("Records written by clients since the server started."),
                "received": .count("Records received from peers since the server started."),
            ],
            optional: [
                "lag_seconds": .real("The age of the oldest unsent or missing record, if known."),
                "disk_free_bytes": .count("Free space on the data disk."),
                "disk_total_bytes": .count("The size of that disk."),
            ])
        return .named(
            "History",
            .versioned(required: ["samples": .list(sample, "About every 10 s, oldest first.")]))
    }()

    static let events: Schema = {
        let event: Schema = .object(required: [
            "time_ms": .count("Milliseconds since 1970."), "level": .text("The log level."),
            "code": .text("The log code; see Logs.md."), "message": .text("What happened."),
            "fields": ["type": "object", "additionalProperties": .anyText],
        ])
        return .named(
            "Events",
            .versioned(required: ["events": .list(event, "Newest first.")]))
    }()
}
