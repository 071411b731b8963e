// SPDX-License-Identifier: Apache-2.0

/// The draft that `$schema` names. Validation follows 2020-12, so a schema of an earlier draft is
/// accepted only where both mean the same.
enum SchemaDialect {
    case draft7OrEarlier, draft2019, draft2020

    private static let since2020: Set = [
        "prefixItems", "$dynamicRef", "$dynamicAnchor", "unevaluatedItems",
    ]
    private static let since2019: Set = [
        "dependentRequired", "dependentSchemas", "minContains", "maxContains",
        "unevaluatedProperties",
    ]
    private static let annotations: Set = [
        "$comment", "title", "description", "default", "examples", "deprecated", "readOnly",
        "writeOnly", "format", "contentEncoding", "contentMediaType", "contentSchema",
        // From OpenAPI; pydantic emits the first next to `oneOf`.
        "discriminator", "example",
    ]

    init?(uri: String) {
        let scheme = ["https://", "http://"].first { uri.hasPrefix($0) } ?? ""
        switch uri.dropFirst(scheme.count).dropLast(uri.hasSuffix("#") ? 1 : 0) {
        case "json-schema.org/draft/2020-12/schema", "json-schema.org/schema": self = .draft2020
        case "json-schema.org/draft/2019-09/schema": self = .draft2019
        case "json-schema.org/draft-07/schema", "json-schema.org/draft-06/schema",
            "json-schema.org/draft-04/schema":
            self = .draft7OrEarlier
        default: return nil
        }
    }

    /// Whether a keyword has no effect on validation.
    static func isAnnotation(_ keyword: String) -> Bool {
        annotations.contains(keyword) || keyword.hasPrefix("x-")
    }

    /// Whether a keyword means in this draft what it means in 2020-12.
    func agrees(on keyword: String, besideReference: Bool) -> Bool {
        switch self {
        case .draft2020: return true
        case .draft2019: return !Self.since2020.contains(keyword)
        case .draft7OrEarlier:
            // These drafts ignore the siblings of `$ref`.
            if besideReference {
                return ["$ref", "$schema", "$defs", "definitions"].contains(keyword)
            }
            return !Self.since2020.contains(keyword) && !Self.since2019.contains(keyword)
        }
    }
}
