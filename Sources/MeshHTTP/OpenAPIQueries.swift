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
                "key": text("Its key."), "site": text("The site that it belongs to."),
                "etag": text("The state of the key, for If-Match."),
                "siblings": number("Other live versions of the key."),
                "value": ["description": "The value, where it is JSON."],
                "text": text("The value, where it is other text."),
                "base64": text("The value, where it is neither."),
                "joined": list(["type": "object"], "Records of the other namespace."),
            ], required: ["key", "etag"])
        let count = object(
            ["value": [:] as Object, "count": number("In so many.")], required: ["count"])
        let facet = object(
            ["field": text("The field."), "counts": list(count, "The most frequent first.")],
            required: ["field", "counts"])
        return object(
            [
                "v": number("The version of the API."),
                "records": list(record, "In the order that was asked for."),
                "page": text("What to give as `page` for more; not there at the end."),
                "total": number("How many there are in all."),
                "facets": list(facet, "How often each value occurs."),
            ], required: ["v", "records"])
    }

    private static func words(_ most: Int, _ description: String) -> Object {
        [
            "type": "array", "items": ["type": "string"] as Object, "maxItems": most,
            "description": description,
        ]
    }

    private static var question: Object {
        let selector: Object = ["type": "object", "description": "What the records have to be."]
        let join = object(
            [
                "namespace": text("The other namespace."), "key": text("As {sku}."),
                "selector": selector,
            ],
            required: ["namespace", "key"], isClosed: true)
        let order: Object = ["type": ["string", "object"]]
        return object(
            [
                "selector": selector, "text": text("Words, as they were typed."), "join": join,
                "sort": ["type": "array", "items": order, "maxItems": Query.ordersMax] as Object,
                "fields": words(Query.fieldsMax, "The members of the value that are wanted."),
                "facets": words(Query.facetsMax, "The fields of which each value is counted."),
                "limit": ["type": "integer", "minimum": 1, "maximum": Query.limitMax] as Object,
                "page": text("The `page` of the answer before."),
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
                "parameters": words(32, "What fills the places marked ?, in their order."),
            ], required: ["sql"], isClosed: true)
    }

    private static var index: Object {
        object(
            [
                "fields": words(IndexDefinition.fieldsMax, "As price:number, variants[].colour."),
                "text": words(IndexDefinition.textsMax, "The fields whose words are searched."),
                "parts": ["type": "string", "enum": ["words", "trigrams"]] as Object,
            ], required: [], isClosed: true)
    }
}
