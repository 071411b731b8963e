// SPDX-License-Identifier: Apache-2.0

extension OpenAPI {
    /// The routes of erasures.
    static var ofErasures: [String: Description] {
        func success(_ status: Int, _ text: String, of schema: String) -> Success {
            Success(status: status, text: text, content: ["application/json": reference(schema)])
        }
        func body(_ type: String, _ schema: Object) -> Object {
            ["required": true, "content": [type: ["schema": schema]]]
        }
        return [
            "POST /v1/erasure-previews": Description(
                summary: "Find what an erasure would remove.",
                body: body("application/json", reference("ErasureSelection")),
                answers: [success(200, "The matches.", of: "ErasurePreview")]),
            "POST /v1/erasures": Description(
                summary: "Submit a signed erasure.", body: body("application/octet-stream", [:]),
                answers: [
                    success(200, "The erasure was already known.", of: "Erasure"),
                    success(201, "The erasure was accepted.", of: "Erasure"),
                ]),
            "GET /v1/erasures": Description(
                summary: "List erasures.", answers: [success(200, "The erasures.", of: "Erasures")]),
            "GET /v1/erasures/{erasure}": Description(
                summary: "Show which servers have carried out an erasure.",
                answers: [success(200, "The erasure.", of: "Erasure")]),
        ]
    }
}

extension OperatorSchemas {
    static var ofErasures: [String: Object] {
        [
            "ErasureSelection": object(
                ["namespace": text("The namespace.")],
                optional: [
                    "site": text("Only this site, whether or not it has a match."),
                    "keys": strings("1 to 1,000 keys."), "prefix": text("Instead of `keys`."),
                ]),
            "ErasurePreview": erasurePreview, "Erasure": erasure,
            "Erasures": response([
                "erasures": OpenAPI.list(
                    OpenAPI.reference("Erasure"), "At most 1,000: incomplete first, then newest."),
                "total": count("All known erasures."),
            ]),
        ]
    }

    private static var erasurePreview: Object {
        let place = object([
            "node": text("The writer."), "life": text("Its writer generation."),
            "sequence": count("A sequence number in its log."),
        ])
        let matches = object([
            "scope": text("The scope."), "keys": count("Matching keys, including deleted ones."),
            "examples": strings("The first few."),
            "places": OpenAPI.list(place, "To be signed with the erasure."),
            "holders": count("Servers that hold the scope."),
            "too_old": strings("Those that need an upgrade before they can erase."),
        ])
        return response([
            "time_ms": count("The server's time, in milliseconds since 1970."),
            "scopes": OpenAPI.list(matches, "Each needs its own erasure."),
            "unmatched": strings("Requested keys without a match."),
        ])
    }

    private static var erasure: Object {
        let server = object([
            "name": text("SITE/NAME."), "state": text("How far it has come; see Erasure.md."),
        ])
        return response(
            [
                "id": text("The erasure's ID."), "scope": text("The scope of its keys."),
                "before_ms": count("Versions up to this time are erased."),
                "keys": count("Whole keys that it names."),
                "prefixes": count("Prefixes that it names."),
                "holders": count("Current servers that hold the scope."),
                "confirmed": count("Those that have carried it out."),
            ], optional: ["servers": OpenAPI.list(server, "Omitted in a list of erasures.")])
    }

    private static func strings(_ description: String) -> Object {
        OpenAPI.list(["type": "string"], description)
    }
}
