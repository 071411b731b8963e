// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshCore
internal import MeshReplication

/// The schemas for reading and writing records.
enum RecordSchemas {
    static let key: Schema = boundedKey(bytes: RecordKey.byteCountMax)

    static func boundedKey(bytes: Int) -> Schema {
        [
            "type": "string", "minLength": 1, "maxLength": .integer(bytes),
            "pattern": .string("^[^/\\x00]+(/[^/\\x00]+){0,\(RecordKey.componentsMax - 1)}$"),
        ]
    }

    /// Any JSON. Client generators fail on `{}`, on a list of all types and on a named schema.
    static let value: Schema = ["allOf": [.anything]]

    static let record: Schema = .namedObject(
        "Record",
        [
            "scope": .text("The scope that holds the record."), "key": .text("The key."),
            "content_type": .text("The media type that the value was written with."),
            "text": .text("The value, if it is valid UTF-8."),
            "base64": .text("The value in Base64, if it is not valid UTF-8."),
            "etag": .text("The entity tag of the key, for If-Match."),
            "deleted": ["type": "boolean"], "author": .text("The server that wrote it."),
            "writer": .text("The name of the token that wrote it, if any."),
            "sequence": .count("The sequence number in that server's log."),
            "written_ms": .count(
                "The time of the write by that server's clock, in milliseconds since 1970."),
            "siblings": .count("The number of other concurrent versions of the key."),
            // True for a log entry that shares its key with another entry.
            "twin": ["type": "boolean"],
            "field": .text(
                "The field that this version belongs to, if a field has concurrent versions."),
            "cursor": .text("The position of this change in the feed, for `since`."),
            "value": ["description": "The value, if it is JSON."],
            "id": .text("In the feed: identifies the log entry or the state on every server."),
            "life": .text("In the feed: the author's writer generation, in decimal digits."),
            "merge": .text("In the feed: the merge kind."),
            "numbers": numbers,
            "origin": .text("In the feed: the `Mesh-Origin` of the write."),
            "expires": .text("When the key expires by its writer's clock, in RFC 3339."),
            "removal": .text(
                "In the feed: `expired` or `erased`, if no client deleted the key."),
            "cause": .text("In the feed: the record that arrived, as AUTHOR/LIFE/SEQUENCE."),
        ],
        required: [
            "scope", "key", "content_type", "etag", "deleted", "author", "sequence",
            "written_ms", "siblings",
        ])

    static let records: Schema = .namedObject(
        "Records",
        [
            "v": .count("The version of the API."),
            "records": .list(record, "The records, in key order."),
            "next": .text(
                "Pass this as `after` to get the next page. Absent on the last page."),
            "cursor": .text(
                "The cursor for following the namespace. Use the one from the first page."),
            "stale": ShardSchemas.stale,
        ], required: ["v", "records"])

    static let conflicts: Schema = {
        let conflict: Schema = .object(
            [
                "scope": .text("The scope that holds the record."), "key": .text("The key."),
                "etag": .text("The entity tag of the key, for If-Match."),
                "versions": .list(
                    record,
                    "All concurrent versions, starting with the one that reads return."),
            ], required: ["scope", "key", "etag", "versions"])
        return .namedObject(
            "Conflicts",
            [
                "v": .count("The version of the API."),
                "conflicts": .list(
                    conflict,
                    "One page of conflicts. It may be empty even if more pages follow."),
                "next": .text(
                    "Pass this as `after` to get the next page. Absent on the last page."),
                "stale": ShardSchemas.stale,
            ], required: ["v", "conflicts"])
    }()

    private static let receiptNumber: Schema = .namedObject(
        "ReceiptNumber",
        [
            "series": .text("`NAME/SITE/SERVER/RUN`."),
            "number": .count("Counts from 1, without gaps."),
        ],
        required: ["series", "number"])

    static let numbers: Schema = .list(
        receiptNumber, "The receipt numbers of a log entry: one for each server that applied it.")

    static let written: Schema = .namedObject(
        "Written",
        [
            "v": .count("The version of the API."),
            "etags": .texts("The new entity tag of each key."),
            "sequences": .list(
                .count("0 if nothing had to be written."), "The sequence number of each write."),
            "values": .list(
                ["type": ["integer", "null"]],
                "The value of each incremented counter on this server."),
            "numbers": .list(
                ["oneOf": [receiptNumber, ["type": "null"]]],
                "The receipt number of each write that named a series."),
            "ask": .text(
                "A URL to poll for the acknowledgement. Absent once the level is reached."),
            "warning": .text("A probable mistake in the request, such as an unknown site."),
        ].merging(durability) { $1 },
        required: ["v", "etags", "sequences", "ack", "reached", "durable_on"])

    static let acknowledgement: Schema = .namedObject(
        "Acknowledgement",
        ["v": .count("The version of the API.")].merging(durability) { $1 },
        required: ["v", "ack", "reached", "durable_on"])

    private static let durability: [String: Schema] = [
        "ack": .text("The requested acknowledgement level."),
        "reached": .flag("Whether the level was reached."),
        "durable_on": .texts("The servers that have the writes on disk, as `SITE/SERVER`."),
    ]

    static let batch: Schema = {
        let base64: Schema = [
            "type": "string", "description": "A value as bytes.",
            "pattern": "^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$",
        ]
        let write: Schema = [
            "oneOf": [
                put("value", ["description": "A value as JSON."]),
                put("text", .text("A value as text.")), put("base64", base64),
                batchWrite(["op": .constant("delete")], required: []),
                batchWrite(
                    [
                        "op": .constant("increment"), "by": amount, "holder": holder,
                        "rights": rights,
                        "floor": ["type": ["integer", "null"], "minimum": 0, "maximum": 0],
                    ], required: ["by"], not: invalidMove),
                batchWrite(
                    ["op": .constant("patch"), "value": fields, "ttl": ttl], required: ["value"]),
            ]
        ]
        return .namedObject(
            "Batch",
            [
                "namespace": [
                    "type": ["string", "null"], "minLength": 1,
                    "description": "The default for writes that have no namespace.",
                ],
                "site": ["type": ["string", "null"]],
                "writes": [
                    "type": "array", "items": write,
                    "description": "The writes, applied in order.",
                    "minItems": 1, "maxItems": .integer(RecordWriter.batchWritesMax),
                ],
            ], required: ["writes"], isClosed: true)
    }()

    /// An object whose members are fields. Their names are limited in bytes, but `maxLength` counts
    /// characters, so the server may still refuse a long name that is not ASCII.
    static let fields: Schema = [
        "type": "object",
        "propertyNames": [
            "minLength": 1, "maxLength": .integer(FieldSpecification.nameBytesMax),
        ],
        "maxProperties": .integer(FieldSpecification.fieldsMax),
    ]

    static let increment: Schema = {
        let floor: Schema = [
            "const": 0,
            "description": "Reject the increment if it could take the counter below this value.",
        ]
        let members: [String: Schema] = [
            "by": amount, "floor": floor, "holder": holder, "rights": rights,
        ]
        return .named(
            "Increment", .object(members, required: ["by"], isClosed: true, not: invalidMove))
    }()

    private static let invalidMove: Schema = {
        let zero: Schema = ["const": 0]
        let unnamed: Schema = ["properties": ["by": zero], "not": ["required": ["holder"]]]
        let decrement: Schema = ["properties": ["by": ["maximum": -1]], "required": ["holder"]]
        let twoAmounts: Schema = ["properties": ["by": ["not": zero]], "required": ["rights"]]
        return ["anyOf": [unnamed, decrement, twoAmounts]]
    }()

    private static let ttl: Schema = [
        "type": ["string", "null"], "pattern": .string("^\(Syntax.ttl)$"),
        "description": "Delete the key after this time, such as `90s`.",
    ]

    private static let amount: Schema = [
        "type": "integer", "minimum": .integer(-Int(CounterSpecification.amountMax)),
        "maximum": .integer(Int(CounterSpecification.amountMax)),
        "description": "The amount to add. It may be 0 only with `holder`.",
    ]

    private static let holder: Schema = [
        "type": "string", "enum": ["central", "site"],
        "description": "Who gets the rights to subtract. Only a central server takes it.",
    ]

    private static let rights: Schema = [
        "type": "integer", "minimum": 1, "maximum": .integer(Int(CounterSpecification.amountMax)),
        "description": "How many rights an increment of 0 moves to `holder`. The default is all.",
    ]

    private static func put(_ name: String, _ value: Schema) -> Schema {
        let type: Schema = [
            "type": ["string", "null"], "maxLength": 127, "pattern": "^[ -~]*$",
            "description": "The media type. The default depends on how the value is given.",
        ]
        let series: Schema = [
            "oneOf": [.string(matching: Syntax.name), ["type": "null"]],
            "description": "Give the log entry the next receipt number of this series.",
        ]
        return batchWrite(
            [
                "op": .constant("put"), name: value, "content_type": type, "ttl": ttl,
                "series": series,
            ],
            required: [name])
    }

    /// One write of a batch, which has at most one condition.
    private static func batchWrite(
        _ members: [String: Schema], required: [String], not excluded: Schema? = nil
    ) -> Schema {
        let common: [String: Schema] = [
            "key": key,
            "namespace": [
                "type": ["string", "null"], "minLength": 1,
                "description": "Overrides the namespace of the batch.",
            ],
            "if_match": ["type": ["string", "null"]], "if_absent": ["type": ["boolean", "null"]],
        ]
        let bothConditions: Schema = [
            "properties": ["if_match": .anyText, "if_absent": ["const": true]],
            "required": ["if_match", "if_absent"],
        ]
        var invalid: Schema = bothConditions
        if let excluded { invalid = ["anyOf": [bothConditions, excluded]] }
        return .object(
            common.merging(members) { $1 }, required: ["op", "key"] + required, isClosed: true,
            not: invalid)
    }
}
