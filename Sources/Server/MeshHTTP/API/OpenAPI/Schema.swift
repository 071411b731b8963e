// SPDX-License-Identifier: Apache-2.0

/// A JSON Schema. One that the functions here do not cover is written as a literal.
typealias Schema = JSONNode

extension Schema {
    static let anything: Schema = [:]
    static let anyObject: Schema = ["type": "object"]
    static let anyText: Schema = ["type": "string"]
    static let bytes: Schema = ["type": "string", "format": "binary"]
    /// A Boolean in a query string.
    static let trueOrFalse: Schema = ["type": "string", "enum": ["true", "false"]]

    /// A reference to a schema that the document lists under this name.
    static func named(_ name: String, _ schema: Schema) -> Schema {
        .referring(
            ["$ref": .string("#/components/schemas/\(name)")],
            to: [Component(name: name, schema: schema)] + schema.components)
    }

    static func namedObject(
        _ name: String, _ properties: [String: Schema], required: [String], isClosed: Bool = false
    ) -> Schema {
        .named(name, .object(properties, required: required, isClosed: isClosed))
    }

    /// NDJSON, which OpenAPI can describe only in words. The document lists the line's schema too.
    static func lines(of line: Schema, _ description: String) -> Schema {
        // Generated clients pass binary content on, and fail on text of an unknown media type.
        .referring(
            ["type": "string", "format": "binary", "description": .string(description)],
            to: line.components)
    }

    static func text(_ description: String) -> Schema {
        ["type": "string", "description": .string(description)]
    }

    /// A member for which null means the same as its absence.
    static func nullable(_ type: String, _ description: String) -> Schema {
        ["type": .strings([type, "null"]), "description": .string(description)]
    }

    static func string(matching pattern: String) -> Schema {
        ["type": "string", "pattern": .string("^\(pattern)$")]
    }

    /// Client generators tell variants apart by an enumeration, but not by `const`.
    static func constant(_ text: String) -> Schema { ["type": "string", "enum": .strings([text])] }

    static func count(_ description: String) -> Schema {
        ["type": "integer", "minimum": 0, "description": .string(description)]
    }

    static func integer(in range: ClosedRange<Int>) -> Schema {
        [
            "type": "integer", "minimum": .integer(range.lowerBound),
            "maximum": .integer(range.upperBound),
        ]
    }

    static func real(_ description: String) -> Schema {
        ["type": "number", "description": .string(description)]
    }

    static func flag(_ description: String) -> Schema {
        ["type": "boolean", "description": .string(description)]
    }

    static func list(_ item: Schema, _ description: String) -> Schema {
        ["type": "array", "items": item, "description": .string(description)]
    }

    static func texts(_ description: String, atMost limit: Int? = nil) -> Schema {
        var keywords: [String: JSONNode] = [
            "type": "array", "items": .anyText, "description": .string(description),
        ]
        keywords["maxItems"] = limit.map { .integer($0) }
        return .object(keywords)
    }

    /// - Parameter excluded: A schema that the object must not match.
    static func object(
        _ properties: [String: Schema], required: [String], isClosed: Bool = false,
        not excluded: Schema? = nil
    ) -> Schema {
        var keywords: [String: JSONNode] = [
            "type": "object", "properties": .object(properties), "required": .strings(required),
        ]
        if isClosed { keywords["additionalProperties"] = false }
        keywords["not"] = excluded
        return .object(keywords)
    }

    static func object(required: [String: Schema], optional: [String: Schema] = [:]) -> Schema {
        .object(required.merging(optional) { $1 }, required: required.keys.sorted())
    }

    static func versioned(required: [String: Schema], optional: [String: Schema] = [:]) -> Schema {
        .object(
            required: required.merging(["v": .count("The API version.")]) { $1 }, optional: optional
        )
    }
}
