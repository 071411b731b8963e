// SPDX-License-Identifier: Apache-2.0

internal import MeshQuery

/// The schemas of queries, SQL statements and indexes.
enum QuerySchemas {
    static let scanSummary: String =
        "`true` to read the records if no index covers the query, or the `resume` of the previous response."

    private static let scan: Schema = .object(
        [
            "read": .count("The number of records that the scan has read."),
            "resume": .text(
                "Present while the result is provisional. Repeat the query with this as `scan`."),
        ], required: ["read"])

    private static let warnings: Schema = .list(
        .object(
            [
                "code": .text("The kind of problem."), "field": .text("The field."),
                "count": .count("The number of records concerned."),
                "message": .text("The cause and the remedy."),
            ], required: ["code", "field", "message"]),
        "Why the result may not be what was meant.")

    static let rows: Schema = .versioned(
        required: [
            "columns": .texts("The names of the columns."),
            "rows": .list(.list(.anything, "One value for each column."), "The rows."),
            "cut": .flag("Whether rows beyond the limit were left out."),
        ],
        optional: [
            "warnings": warnings, "missing": ShardSchemas.missing, "stale": ShardSchemas.stale,
        ])

    static let found: Schema = {
        let record: Schema = .object(
            [
                "key": .text("The key."), "site": .text("The site that the record belongs to."),
                "etag": .text("The entity tag of the key, for If-Match."),
                "writer": .text("The name of the token that wrote it, if any."),
                "written_ms": .count("The time of the write, in milliseconds since 1970."),
                "content_type": .text("The media type that the value was written with."),
                "expires": .text("When the key expires by its writer's clock, in RFC 3339."),
                "numbers": RecordSchemas.numbers,
                "siblings": .count("The number of other concurrent versions of the key."),
                "twin": .flag("Other log entries share the key."),
                "value": ["description": "The value, if it is JSON."],
                "text": .text("The value, if it is other text."),
                "base64": .text("The value in Base64, if it is neither JSON nor text."),
                "joined": .list(.anyObject, "The joined records of the other namespace."),
            ], required: ["key", "etag"])
        let count: Schema = .object(
            ["value": .anything, "count": .count("The number of records with this value.")],
            required: ["count"])
        let facet: Schema = .object(
            [
                "field": .text("The field."),
                "counts": .list(count, "The values, most frequent first."),
            ],
            required: ["field", "counts"])
        return .namedObject(
            "Found",
            [
                "v": .count("The version of the API."),
                "records": .list(record, "The records, in the requested order."),
                "page": .text(
                    "Pass this as `page` to get the next page. Absent on the last page."),
                "total": .count("The total number of matches."), "scan": scan,
                "facets": .list(facet, "How often each value occurs."),
                "warnings": warnings,
                "missing": ShardSchemas.missing, "stale": ShardSchemas.stale,
            ], required: ["v", "records"])
    }()

    static let query: Schema = {
        let selector: Schema = [
            "type": "object", "description": "The conditions that records must match.",
        ]
        let join: Schema = .object(
            [
                "namespace": .text("The other namespace."),
                "key": .text("A key template, such as {sku}."),
                "selector": selector,
            ],
            required: ["namespace", "key"], isClosed: true)
        let order: Schema = ["type": ["string", "object"]]
        return .namedObject(
            "Question",
            [
                "selector": selector, "text": .text("Words to find with full-text search."),
                "join": join,
                "sort": [
                    "type": "array", "items": order, "maxItems": .integer(Query.ordersMax),
                ],
                "fields": .texts(
                    "The members of the value to return.", atMost: Query.fieldsMax),
                "facets": .texts(
                    "Fields to count distinct values of.", atMost: Query.facetsMax),
                "limit": .integer(in: 1...Query.limitMax),
                "page": .text("The `page` of the previous response."),
                "total": ["type": "boolean"], "site": .text("A site, or * for all."),
                "values": .flag("Whether to include values."),
                "scan": ["type": ["boolean", "string"], "description": .string(scanSummary)],
            ], required: [], isClosed: true)
    }()

    static let statement: Schema = {
        let value: Schema = ["type": ["string", "number", "boolean", "null"]]
        return .namedObject(
            "Statement",
            [
                "sql": .text("One SELECT."),
                "params": ["type": "array", "items": value, "maxItems": 200],
                "seconds": .integer(in: 1...Int(SQLRequest.secondsMax)),
            ], required: ["sql"], isClosed: true)
    }()

    static let namedStatement: Schema = .namedObject(
        "NamedStatement",
        [
            "sql": .text("One SELECT."),
            "parameters": .texts("The names of the ? placeholders, in order.", atMost: 32),
        ], required: ["sql"], isClosed: true)

    static let index: Schema = .namedObject(
        "Index",
        [
            "fields": .texts(
                "The indexed fields, such as price:number or variants[].colour.",
                atMost: IndexDefinition.fieldsMax),
            "text": .texts(
                "The fields indexed for full-text search.", atMost: IndexDefinition.textsMax),
            "parts": ["type": "string", "enum": ["words", "trigrams"]],
            "locale": .text("The language whose order text has, such as sv or de-AT."),
        ], required: [], isClosed: true)
}
