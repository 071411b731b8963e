// SPDX-License-Identifier: Apache-2.0

/// A JSON value of the OpenAPI document, which carries the named schemas that it refers to.
///
/// The document's `components` are collected from the routes, so a schema needs no registration
/// and a reference cannot dangle.
enum JSONNode: Sendable, Equatable {
    struct Component: Sendable, Equatable {
        let name: String
        let schema: Schema
    }

    case string(String)
    case integer(Int)
    case boolean(Bool)
    case array([JSONNode])
    case object([String: JSONNode])
    /// A node that is encoded as usual, with the components that it adds to the document.
    indirect case referring(JSONNode, to: [Component])

    /// Every component that this value refers to, directly or not, with repetitions.
    var components: [Component] {
        switch self {
        case .string, .integer, .boolean: []
        case .array(let items): items.flatMap(\.components)
        case .object(let members): members.values.flatMap(\.components)
        case .referring(_, let components): components
        }
    }

    static func strings(_ texts: [String]) -> JSONNode { .array(texts.map { .string($0) }) }
}

extension JSONNode: Encodable {
    func encode(to encoder: any Encoder) throws {
        var container: any SingleValueEncodingContainer = encoder.singleValueContainer()
        switch self {
        case .string(let text): try container.encode(text)
        case .integer(let number): try container.encode(number)
        case .boolean(let flag): try container.encode(flag)
        case .array(let items): try container.encode(items)
        case .object(let members): try container.encode(members)
        case .referring(let node, _): try container.encode(node)
        }
    }
}

extension JSONNode: ExpressibleByStringLiteral, ExpressibleByIntegerLiteral,
    ExpressibleByBooleanLiteral, ExpressibleByArrayLiteral, ExpressibleByDictionaryLiteral
{
    init(stringLiteral text: String) { self = .string(text) }
    init(integerLiteral number: Int) { self = .integer(number) }
    init(booleanLiteral flag: Bool) { self = .boolean(flag) }
    init(arrayLiteral items: JSONNode...) { self = .array(items) }
    init(dictionaryLiteral members: (String, JSONNode)...) {
        self = .object(Dictionary(uniqueKeysWithValues: members))
    }
}
