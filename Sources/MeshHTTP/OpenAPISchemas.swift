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
                "title": text("What is wrong, in general."),
                "status": number("The status of HTTP."),
                "detail": text("What is wrong here, for people."),
            ], required: ["code", "title", "status", "detail"])
    }

    private static var record: Object {
        object(
            [
                "scope": text("Where it is held."), "key": text("Its key."),
                "content_type": text("The type that it was written with."),
                "text": text("The value, where it is UTF-8."),
                "base64": text("The value, where it is not."),
                "etag": text("The state of the key, for If-Match."),
                "deleted": ["type": "boolean"], "author": text("The server that wrote it."),
                "sequence": number("Its place in that server's log."),
                "written_ms": number("When, in milliseconds since 1970, by that server's clock."),
                "siblings": number("Other live versions of the key."),
                "twin": ["type": "boolean"],
                "field": text("Of which field it is, where several versions of one live."),
                "cursor": text("Where the feed tells of it, for `since`."),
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
                "records": list(reference("Record"), "In the order of their keys."),
                "next": text("The key to give as `after` for more; not there at the end."),
                "cursor": text("From where to follow the namespace; that of the first page."),
            ], required: ["v", "records"])
    }

    private static var conflicts: Object {
        let conflict = object(
            [
                "scope": text("Where it is held."), "key": text("Its key."),
                "etag": text("The state of the key, for If-Match."),
                "versions": list(reference("Record"), "All values, the one that is shown first."),
            ], required: ["scope", "key", "etag", "versions"])
        return object(
            [
                "v": number("The version of the API."),
                "conflicts": list(conflict, "Some of them; maybe none, though more follow."),
                "next": text("What to give as `after` to look further; not there at the end."),
            ], required: ["v", "conflicts"])
    }

    private static var written: Object {
        object(
            [
                "v": number("The version of the API."),
                "etags": list(["type": "string"], "The state of each key now."),
                "sequences": list(
                    number("0 where nothing had to be written."), "The place of each write."),
                "values": list(
                    ["type": ["integer", "null"]],
                    "The value of each counter that was written, as this server knows it."),
                "ask": text("Where to ask later; not there where it is reached."),
            ].merging(durability) { $1 },
            required: ["v", "etags", "sequences", "ack", "reached", "durable_on"])
    }

    private static var durability: [String: Object] {
        [
            "ack": text("How durable they were to be."),
            "reached": ["type": "boolean", "description": "Whether they are."],
            "durable_on": list(
                ["type": "string"], "Servers that hold them on their disks, `SITE/SERVER`."),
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
                    "description": "Of the writes that name none.",
                ],
                "site": ["type": ["string", "null"]],
                "writes": list(write, "In their order.").merging([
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
            "description": "By how much; not 0.",
        ]
    }

    private static var increment: Object {
        let floor: Object = [
            "const": 0,
            "description": "The counter is not to fall below it, whoever else takes from it.",
        ]
        return object(["by": amount, "floor": floor], required: ["by"], isClosed: true)
    }

    private static func put(_ name: String, _ value: Object) -> Object {
        let type: Object = [
            "type": ["string", "null"], "maxLength": 127, "pattern": "^[ -~]*$",
            "description": "Where none is given, that of how the value is.",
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
                "description": "Where it is another than that of the batch.",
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
                "name": text("Its name."),
                "allow": list(
                    ["type": "string"], "Grants: `menu:r`, `orders:a`, `desk:w:till-4/`."),
                "expires_ms": number("From when on it counts no more, in ms since 1970."),
                "made_at": text("The server where it was made."),
                "secret": text("What an app sends, told once."),
            ], required: ["name", "allow"])
    }

    private static var servers: Object {
        let server = object(
            [
                "server": text("Its name."),
                "state": ["type": "string", "enum": ["alive", "suspect", "away"]],
                "urls": list(["type": "string"], "Where apps reach it."),
                "here": ["type": "boolean", "description": "Whether it is the one that answers."],
            ], required: ["server", "state", "urls", "here"])
        return object(
            [
                "v": number("The version of the API."), "site": text("The site."),
                "servers": list(server, "The one that answers first, then those that are there."),
            ], required: ["v", "site", "servers"])
    }
}
