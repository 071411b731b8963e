// SPDX-License-Identifier: Apache-2.0

/// A compiled subschema. Subschemas refer to each other by index, so references can form cycles.
final class SchemaNode: Sendable {
    typealias ID = Int
    typealias Text = SchemaValue.Text

    /// The keywords that apply to values of any type.
    struct General: Sendable {
        var isNever = false
        /// Empty for any type.
        var kinds: Set<SchemaValue.Kind> = []
        /// One list for `enum` and one for `const`.
        var choices: [(ordered: [SchemaValue], set: Set<SchemaValue>)] = []
        var allOf: [ID] = []
        var anyOf: [ID] = []
        var oneOf: [ID] = []
        var not: ID?
        var condition: ID?
        var then: ID?
        var otherwise: ID?
        /// The index of `$ref` and of `$dynamicRef` in `SchemaGraph.references`.
        var references: [Int] = []
    }

    struct Numbers: Sendable {
        var minimum: SchemaNumber?
        var maximum: SchemaNumber?
        var exclusiveMinimum: SchemaNumber?
        var exclusiveMaximum: SchemaNumber?
        var multipleOf: SchemaNumber?
    }

    /// Limits on a length or count. A schema may set them so that nothing fits.
    struct Bounds: Sendable {
        var minimum = 0
        var maximum = Int.max

        func contains(_ count: Int) -> Bool { count >= minimum && count <= maximum }
    }

    struct Strings: Sendable {
        var length = Bounds()
        var pattern: SchemaPattern?
    }

    struct Arrays: Sendable {
        var length = Bounds()
        var isUnique = false
        var prefix: [ID] = []
        var items: ID?
        var contains: ID?
        var containsCount = Bounds(minimum: 1)
        var unevaluated: ID?
    }

    struct Objects: Sendable {
        var size = Bounds()
        var required: [Text] = []
        var dependentRequired: [(name: Text, required: [Text])] = []
        var dependentSchemas: [(name: Text, schema: ID)] = []
        var properties: [Text: ID] = [:]
        var patterns: [(pattern: SchemaPattern, schema: ID)] = []
        var additional: ID?
        var names: ID?
        var unevaluated: ID?
    }

    struct Keywords: Sendable {
        var general = General()
        var numbers = Numbers()
        var strings = Strings()
        var arrays = Arrays()
        var objects = Objects()
    }

    /// The root of the schema resource that contains this subschema.
    let resource: ID
    let keywords: Keywords

    init(_ keywords: Keywords, resource: ID) {
        self.keywords = keywords
        self.resource = resource
    }
}

/// All subschemas of a document. The first is its root.
struct SchemaGraph: Sendable {
    struct Reference: Sendable {
        let target: SchemaNode.ID
        /// For a `$dynamicRef`: the subschemas with its `$dynamicAnchor`, by resource.
        var overrides: [SchemaNode.ID: SchemaNode.ID] = [:]
    }

    let nodes: [SchemaNode]
    let references: [Reference]

    /// The keywords of these subschemas, and of those that they may apply to the same value.
    func keywords(from start: [SchemaNode.ID]) -> [SchemaNode.Keywords] {
        var seen: Set<SchemaNode.ID> = []
        var pending: [SchemaNode.ID] = start
        while let id = pending.popLast() {
            guard seen.insert(id).inserted else { continue }
            let general: SchemaNode.General = nodes[id].keywords.general
            pending += general.allOf + general.anyOf + general.oneOf
            pending += [general.then, general.otherwise].compactMap { $0 }
            pending += general.references.map { references[$0].target }
        }
        return seen.sorted().map { nodes[$0].keywords }
    }

    /// A subschema that leads back to itself without descending into the value, or to one that
    /// does. Validating against it would not end.
    var cyclicNode: SchemaNode.ID? {
        var parents = [[SchemaNode.ID]](repeating: [], count: nodes.count)
        var pending = [Int](repeating: 0, count: nodes.count)
        for (id, node) in nodes.enumerated() {
            let general = node.keywords.general
            var children = general.allOf + general.anyOf + general.oneOf
            children += [general.not, general.condition].compactMap { $0 }
            if general.condition != nil {
                children += [general.then, general.otherwise].compactMap { $0 }
            }
            children += node.keywords.objects.dependentSchemas.map(\.schema)
            // The target of a dynamic reference is not known yet; the depth limit covers it.
            children += general.references.map { references[$0] }.filter { $0.overrides.count < 2 }
                .map(\.target)
            pending[id] = children.count
            for child in children { parents[child].append(id) }
        }
        var finished = nodes.indices.filter { pending[$0] == 0 }
        while let id = finished.popLast() {
            for parent in parents[id] {
                pending[parent] -= 1
                if pending[parent] == 0 { finished.append(parent) }
            }
        }
        return pending.lastIndex { $0 > 0 }
    }
}
