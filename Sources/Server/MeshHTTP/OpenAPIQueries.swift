// SPDX-License-Identifier: Apache-2.0

internal import MeshQuery

extension OpenAPI {
    /// The shapes of questions and of their answers.
    static var ofQueries: [String: Object] {
        [
            "Found": found, "Question": question, "Statement": statement, "Index": index,
            "NamedStatement": namedStatement,
        ]
    }

    private static var found: Object {
        let record = object(
            [
                "key": text("The key."), "site": text("The site that the record belongs to."),
                "etag": text("The entity tag of the key, for If-Match."),
                "siblings": number("The number of other concurrent versions of the key."),
                "twin": ["type": "boolean", "description": "Other log entries share the key."],
                "value": ["description": "The value, if it is JSON."],
                "text": text("The value, if it is other text."),
                "base64": text("The value in Base64, if it is neither JSON nor text."),
                "joined": list(["type": "object"], "The joined records of the other namespace."),
            ], required: ["key", "etag"])
        let count = object(
            ["value": [:] as Object, "count": number("The number of records with this value.")],
            required: ["count"])
        let facet = object(
            [
                "field": text("The field."),
                "counts": list(count, "The values, most frequent first."),
            ],
            required: ["field", "counts"])
        let warning = object(
            [
                "code": text("The kind of problem."), "field": text("The field."),
                "count": number("The number of records concerned."),
                "message": text("The cause and the remedy."),
            ], required: ["code", "field", "message"])
        return object(
            [
                "v": number("The version of the API."),
                "records": list(record, "The records, in the requested order."),
                "page": text("Pass this as `page` to get the next page. Absent on the last page."),
                "total": number("The total number of matches."),
                "facets": list(facet, "How often each value occurs."),
                "warnings": list(warning, "Why the result may not be what was meant."),
            ], required: ["v", "records"])
    }

    private static func words(_ most: Int, _ description: String) -> Object {
        [
            "type": "array", "items": ["type": "string"] as Object, "maxItems": most,
            "description": description,
        ]
    }

    private static var question: Object {
        let selector: Object = [
            "type": "object", "description": "The conditions that records must match.",
        ]
        let join = object(
            [
                "namespace": text("The other namespace."),
                "key": text("A key template, such as {sku}."),
                "selector": selector,
            ],
            required: ["namespace", "key"], isClosed: true)
        let order: Object = ["type": ["string", "object"]]
        return object(
            [
                "selector": selector, "text": text("Words to find with full-text search."),
                "join": join,
                "sort": ["type": "array", "items": order, "maxItems": Query.ordersMax] as Object,
                "fields": words(Query.fieldsMax, "The members of the value to return."),
                "facets": words(Query.facetsMax, "Fields to count distinct values of."),
                "limit": ["type": "integer", "minimum": 1, "maximum": Query.limitMax] as Object,
                "page": text("The `page` of the previous response."),
                "total": ["type": "boolean"] as Object, "site": text("A site, or * for all."),
            ], required: [], isClosed: true)
    }

    private static var statement: Object {
        let value: Object = ["type": ["string", "number", "boolean", "null"]]
        return object(
            [
                "sql": text("One SELECT."),
                "params": ["type": "array", "items": value, "maxItems": 200] as Object,
                "seconds": ["type": "integer", "minimum": 1, "maximum": SQLRequest.secondsMax]
                    as Object,
            ], required: ["sql"], isClosed: true)
    }

    private static var namedStatement: Object {
        object(
            [
                "sql": text("One SELECT."),
                "parameters": words(32, "The names of the ? placeholders, in order."),
            ], required: ["sql"], isClosed: true)
    }

    private static var index: Object {
        object(
            [
                "fields": words(
                    IndexDefinition.fieldsMax,
                    "The indexed fields, such as price:number or variants[].colour."),
                "text": words(IndexDefinition.textsMax, "The fields indexed for full-text search."),
                "parts": ["type": "string", "enum": ["words", "trigrams"]] as Object,
                "locale": text("The language whose order text has, such as sv or de-AT."),
            ], required: [], isClosed: true)
    }
}
