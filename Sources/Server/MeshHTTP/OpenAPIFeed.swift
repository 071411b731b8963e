// SPDX-License-Identifier: Apache-2.0

extension OpenAPI {
    /// The routes of the paged feed.
    static var ofFeed: [String: Description] {
        let body: Object = [
            "required": true, "content": ["application/json": ["schema": reference("FeedRequest")]],
        ]
        let lines: Object = ["type": "string", "description": "One `FeedPage` per line."]
        return [
            "POST /v1/changes": Description(
                summary: "Stream changes in pages, with progress that any server can resume from.",
                body: body,
                answers: [
                    Success(
                        status: 200, text: "The pages.", content: ["application/x-ndjson": lines])
                ]),
            "POST /v1/changes/backlog": Description(
                summary: "Measure what a consumer has not read yet.", body: body,
                answers: [
                    Success(
                        status: 200, text: "The backlog.",
                        content: ["application/json": reference("FeedBacklog")])
                ]),
        ]
    }

    static var feedSchemas: [String: Object] {
        [
            "FeedRequest": feedRequest, "FeedEvent": feedEvent,
            "FeedPage": object(
                [
                    "events": list(reference("FeedEvent"), "In the order of application."),
                    "progress": feedProgress(entries: ["string", "null"]),
                    "caught_up": ["type": "boolean"],
                    "missing": OperatorSchemas.missing,
                ], required: ["events", "progress", "caught_up"]),
            "FeedBacklog": object(
                [
                    "v": number("The version of the API."),
                    "events": number("An upper bound of the unread events."),
                    "oldest_ms": number("How long ago the oldest of them reached this server."),
                ], required: ["v", "events"]),
        ]
    }

    private static var feedRequest: Object {
        object(
            [
                "namespaces": list(["type": "string"], "Empty for all that the client may read."),
                "sites": list(["type": "string"], "Empty for all sites on the server."),
                "prefix": text("Only keys with this prefix."),
                "follow": ["type": "boolean", "default": true],
                "start": ["type": "string", "enum": ["snapshot", "now"]],
                "reset": ["type": "boolean", "description": "Send all current records again."],
                "progress": ["anyOf": [feedProgress(entries: ["string"]), ["type": "null"]]],
            ], required: [], isClosed: true)
    }

    private static func feedProgress(entries types: [String]) -> Object {
        let entries: Object = ["type": "object", "additionalProperties": ["type": types]]
        return object(
            [
                "cursor": ["type": ["string", "null"], "description": "That of the last page."],
                "scopes": [
                    "type": "object", "additionalProperties": entries,
                    "description": "Opaque entries by scope. In a page, null removes an entry.",
                ],
            ], required: [], isClosed: true)
    }

    private static var feedEvent: Object {
        object(
            [
                "type": [
                    "type": "string",
                    "enum": ["change", "reset", "complete", "retraction", "expiry", "erasure"],
                ],
                "id": text("The same whenever this consumer receives this event."),
                "scope": text("The scope."), "namespace": text("The namespace of the scope."),
                "site": text("The site of the scope."), "key": text("The key."),
                "merge": text("The merge kind."), "deleted": ["type": "boolean"],
                "content_type": text("The media type of the value."),
                "text": text("The value, if it is valid UTF-8."),
                "base64": text("The value in Base64, if it is not valid UTF-8."),
                "etag": text("The entity tag of the key."),
                "siblings": number("The number of other concurrent versions of the key."),
                "author": text("The server that wrote it, or that was revoked."),
                "life": text("That server's writer generation, in decimal digits."),
                "sequence": number("The sequence number, or the last valid one."),
                "written_ms": number("The time of the write, in milliseconds since 1970."),
                "origin": text("The `Mesh-Origin` of the write."),
            ], required: ["type", "id", "scope", "namespace"])
    }
}
