// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshReplication

extension OpenAPI {
    /// The shapes of what apps read and write.
    static var schemas: [String: Object] {
        [
            "Problem": problem, "Record": record, "Records": records, "Written": written,
            "Conflicts": conflicts,
            "Acknowledgement": acknowledgement,
            "Batch": batch, "Increment": increment, "Token": token,
            "Servers": servers,
        ].merging(ofQueries) { $1 }.merging(OperatorSchemas.all) { $1 }
            .merging(feedSchemas) { $1 }
            .merging(OperatorSchemas.ofErasures) { $1 }
    }

    static func text(_ description: String) -> Object {
        ["type": "string", "description": description]
    }

    static func number(_ description: String) -> Object {
        ["type": "integer", "minimum": 0, "description": description]
    }

    static func list(_ items: Object, _ description: String) -> Object {
        ["type": "array", "items": items, "description": description]
    }

    static func object(
        _ properties: [String: Object], required: [String], isClosed: Bool = false
    ) -> Object {
        var object: Object = [
            "type": "object", "properties": properties, "required": required,
        ]
        if isClosed { object["additionalProperties"] = false }
        return object
    }

    private static var problem: Object {
        object(
            [
                "code": [
                    "type": "string", "enum": ErrorCode.allCases.map(\.rawValue),
                    "description": ErrorCode.allCases
                        .map { "`\($0.rawValue)`: \($0.entry.meaning)" }.joined(separator: "\n\n"),
                ],
                "title": text("A short summary of the kind of error."),
                "status": number("The HTTP status code."),
                "detail": text("A human-readable explanation of this error."),
            ], required: ["code", "title", "status", "detail"])
    }

    private static var record: Object {
        object(
            [
                "scope": text("The scope that holds the record."), "key": text("The key."),
                "content_type": text("The media type that the value was written with."),
                "text": text("The value, if it is valid UTF-8."),
                "base64": text("The value in Base64, if it is not valid UTF-8."),
                "etag": text("The entity tag of the key, for If-Match."),
                "deleted": ["type": "boolean"], "author": text("The server that wrote it."),
                "sequence": number("The sequence number in that server's log."),
                "written_ms": number(
                    "The time of the write by that server's clock, in milliseconds since 1970."),
                "siblings": number("The number of other concurrent versions of the key."),
                "twin": ["type": "boolean"],
                "field": text(
                    "The field that this version belongs to, if a field has concurrent versions."),
                "cursor": text("The position of this change in the feed, for `since`."),
                "value": ["description": "The value, if it is JSON."],
                "id": text("In the feed: identifies the log entry or the state on every server."),
                "life": text("In the feed: the author's writer generation, in decimal digits."),
                "merge": text("In the feed: the merge kind."),
                "origin": text("In the feed: the `Mesh-Origin` of the write."),
                "removal": text(
                    "In the feed: `expired` or `erased`, if no client deleted the key."),
                "cause": text("In the feed: the record that arrived, as AUTHOR/LIFE/SEQUENCE."),
            ],
            required: [
                "scope", "key", "content_type", "etag", "deleted", "author", "sequence",
                "written_ms", "siblings",
            ])
    }

    private static var records: Object {
        object(
            [
                "v": number("The version of the API."),
                "records": list(reference("Record"), "The records, in key order."),
                "next": text("Pass this as `after` to get the next page. Absent on the last page."),
                "cursor": text(
                    "The cursor for following the namespace. Use the one from the first page."),
            ], required: ["v", "records"])
    }

    private static var conflicts: Object {
        let conflict = object(
            [
                "scope": text("The scope that holds the record."), "key": text("The key."),
                "etag": text("The entity tag of the key, for If-Match."),
                "versions": list(
                    reference("Record"),
                    "All concurrent versions, starting with the one that reads return."),
            ], required: ["scope", "key", "etag", "versions"])
        return object(
            [
                "v": number("The version of the API."),
                "conflicts": list(
                    conflict, "One page of conflicts. It may be empty even if more pages follow."),
                "next": text("Pass this as `after` to get the next page. Absent on the last page."),
            ], required: ["v", "conflicts"])
    }

    private static var written: Object {
        object(
            [
                "v": number("The version of the API."),
                "etags": list(["type": "string"], "The new entity tag of each key."),
                "sequences": list(
                    number("0 if nothing had to be written."), "The sequence number of each write."),
                "values": list(
                    ["type": ["integer", "null"]],
                    "The value of each incremented counter on this server."),
                "ask": text(
                    "A URL to poll for the acknowledgement. Absent once the level is reached."),
                "warning": text("A probable mistake in the request, such as an unknown site."),
            ].merging(durability) { $1 },
            required: ["v", "etags", "sequences", "ack", "reached", "durable_on"])
    }

    private static var durability: [String: Object] {
        [
            "ack": text("The requested acknowledgement level."),
            "reached": ["type": "boolean", "description": "Whether the level was reached."],
            "durable_on": list(
                ["type": "string"], "The servers that have the writes on disk, as `SITE/SERVER`."),
        ]
    }

    private static var acknowledgement: Object {
        object(
            ["v": number("The version of the API.")].merging(durability) { $1 },
            required: ["v", "ack", "reached", "durable_on"])
    }

    private static var batch: Object {
        let base64: Object = [
            "type": "string", "description": "A value as bytes.",
            "pattern": "^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$",
        ]
        let write: Object = [
            "oneOf": [
                put("value", ["description": "A value as JSON."]),
                put("text", text("A value as text.")), put("base64", base64),
                change(["op": ["const": "delete"]], required: []),
                change(
                    [
                        "op": ["const": "increment"], "by": amount,
                        "floor": ["type": ["integer", "null"], "minimum": 0, "maximum": 0]
                            as Object,
                    ], required: ["by"]),
                change(
                    ["op": ["const": "patch"], "value": fields], required: ["value"]),
            ]
        ]
        return object(
            [
                "namespace": [
                    "type": ["string", "null"], "minLength": 1,
                    "description": "The default for writes that have no namespace.",
                ],
                "site": ["type": ["string", "null"]],
                "writes": list(write, "The writes, applied in order.").merging([
                    "minItems": 1, "maxItems": RecordWriter.batchWritesMax,
                ]) { $1 },
            ], required: ["writes"], isClosed: true)
    }

    /// An object whose members are fields; their names have 255 bytes at most.
    static var fields: Object {
        [
            "type": "object",
            "propertyNames": [
                "minLength": 1, "maxLength": FieldSpecification.nameBytesMax / 4,
            ] as Object,
            "maxProperties": FieldSpecification.fieldsMax,
        ]
    }

    private static var amount: Object {
        let most = CounterSpecification.amountMax
        return [
            "type": "integer", "minimum": -most, "maximum": most, "not": ["const": 0],
            "description": "The amount to add. It must not be 0.",
        ]
    }

    private static var increment: Object {
        let floor: Object = [
            "const": 0,
            "description": "Reject the increment if it could take the counter below this value.",
        ]
        return object(["by": amount, "floor": floor], required: ["by"], isClosed: true)
    }

    private static func put(_ name: String, _ value: Object) -> Object {
        let type: Object = [
            "type": ["string", "null"], "maxLength": 127, "pattern": "^[ -~]*$",
            "description": "The media type. The default depends on how the value is given.",
        ]
        return change(
            ["op": ["const": "put"], name: value, "content_type": type], required: [name])
    }

    /// A write with what it needs, under a condition or none.
    private static func change(_ members: [String: Object], required: [String]) -> Object {
        let common: [String: Object] = [
            "key": keySchema,
            "namespace": [
                "type": ["string", "null"], "minLength": 1,
                "description": "Overrides the namespace of the batch.",
            ],
            "if_match": ["type": ["string", "null"]], "if_absent": ["type": ["boolean", "null"]],
        ]
        var write = object(
            common.merging(members) { $1 }, required: ["op", "key"] + required, isClosed: true)
        let both: Object = ["if_match": ["type": "string"], "if_absent": ["const": true]]
        write["not"] = ["properties": both, "required": ["if_match", "if_absent"]] as Object
        return write
    }

    private static var token: Object {
        object(
            [
                "name": text("The name of the token."),
                "allow": list(
                    ["type": "string"],
                    "Permissions, such as `menu:r`, `orders:a` or `desk:w:till-4/`."),
                "expires_ms": number("The expiry time, in milliseconds since 1970."),
                "made_at": text("The server that created the token."),
                "secret": text("The bearer token. It is returned only once."),
            ], required: ["name", "allow"])
    }

    private static var servers: Object {
        let server = object(
            [
                "server": text("The name of the token."),
                "state": ["type": "string", "enum": ["alive", "suspect", "away"]],
                "urls": list(["type": "string"], "The URLs of the server's API."),
                "here": [
                    "type": "boolean", "description": "Whether this is the responding server.",
                ],
            ], required: ["server", "state", "urls", "here"])
        return object(
            [
                "v": number("The version of the API."), "site": text("The site."),
                "servers": list(server, "The responding server, followed by the reachable ones."),
            ], required: ["v", "site", "servers"])
    }
}
