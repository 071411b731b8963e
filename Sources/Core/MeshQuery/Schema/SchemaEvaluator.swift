// SPDX-License-Identifier: Apache-2.0

/// Validates a value against a JSON Schema, given as a graph of subschemas whose root has ID 0.
///
/// A mismatch is returned and an exhausted budget is thrown, so `not` and `anyOf` cannot mistake
/// one for the other.
struct SchemaEvaluator {
    private typealias ID = SchemaNode.ID
    typealias Exhausted = SchemaBudget.Exhausted
    /// The indices of the members or elements that subschemas have covered. Nil where no
    /// `unevaluatedProperties` or `unevaluatedItems` needs them.
    private typealias Evaluated = Set<Int>?

    private let graph: SchemaGraph
    private(set) var budget: SchemaBudget
    /// The resource of each subschema being evaluated, outermost first: the dynamic scope.
    private var scope: [ID] = []

    init(_ graph: SchemaGraph, budget: SchemaBudget) {
        self.graph = graph
        self.budget = budget
    }

    mutating func mismatch(of value: SchemaValue) throws(Exhausted) -> SchemaMismatch? {
        try check(value, against: 0)
    }

    private mutating func check(
        _ value: SchemaValue, against id: ID
    ) throws(Exhausted) -> SchemaMismatch? {
        var evaluated: Evaluated = nil
        return try check(value, against: id, &evaluated)
    }

    /// If the value matches, adds the members or elements that this subschema covered to `outer`.
    private mutating func check(
        _ value: SchemaValue, against id: ID, _ outer: inout Evaluated
    ) throws(Exhausted) -> SchemaMismatch? {
        try budget.spend()
        guard scope.count < SchemaBudget.depthMax else { throw .depth }
        let node = graph.nodes[id]
        scope.append(node.resource)
        defer { scope.removeLast() }
        if let found = try node.keywords.general.mismatch(of: value, budget: &budget) {
            return found
        }
        let unevaluated: ID? =
            switch value {
            case .array: node.keywords.arrays.unevaluated
            case .object: node.keywords.objects.unevaluated
            default: nil
            }
        var evaluated: Evaluated = outer != nil || unevaluated != nil ? [] : nil
        if let found = try checkByType(value, node: node, &evaluated) { return found }
        if let found = try checkConjunctions(value, node: node, &evaluated) { return found }
        if let found = try checkAlternatives(value, node: node, &evaluated) { return found }
        if let unevaluated, let found = try checkRest(value, against: unevaluated, &evaluated) {
            return found
        }
        if let evaluated {
            try budget.spend(evaluated.count)
            outer?.formUnion(evaluated)
        }
        return nil
    }

    private mutating func checkByType(
        _ value: SchemaValue, node: SchemaNode, _ evaluated: inout Evaluated
    ) throws(Exhausted) -> SchemaMismatch? {
        switch value {
        case .null, .bool: nil
        case .number(let number): try node.keywords.numbers.mismatch(of: number, budget: &budget)
        case .string(let text): try node.keywords.strings.mismatch(of: text, budget: &budget)
        case .array(let elements): try checkArray(elements, node: node, &evaluated)
        case .object(let members): try checkObject(members, node: node, &evaluated)
        }
    }

    private mutating func checkConjunctions(
        _ value: SchemaValue, node: SchemaNode, _ evaluated: inout Evaluated
    ) throws(Exhausted) -> SchemaMismatch? {
        for index in node.keywords.general.references {
            let target = try target(of: graph.references[index])
            if let found = try check(value, against: target, &evaluated) { return found }
        }
        for id in node.keywords.general.allOf {
            if let found = try check(value, against: id, &evaluated) { return found }
        }
        for (name, id) in node.keywords.objects.dependentSchemas {
            try budget.spend(bytes: 16 + name.count)
            guard value[name] != nil else { continue }
            if let found = try check(value, against: id, &evaluated) { return found }
        }
        if let id = node.keywords.general.not, try check(value, against: id) == nil {
            return SchemaMismatch("is \(value.summary), which 'not' excludes")
        }
        guard let condition = node.keywords.general.condition else { return nil }
        let holds = try check(value, against: condition, &evaluated) == nil
        guard let id = holds ? node.keywords.general.then : node.keywords.general.otherwise else {
            return nil
        }
        return try check(value, against: id, &evaluated)
    }

    private mutating func target(of reference: SchemaGraph.Reference) throws(Exhausted) -> ID {
        guard !reference.overrides.isEmpty else { return reference.target }
        try budget.spend(scope.count)
        return scope.lazy.compactMap { reference.overrides[$0] }.first ?? reference.target
    }

    private mutating func checkAlternatives(
        _ value: SchemaValue, node: SchemaNode, _ evaluated: inout Evaluated
    ) throws(Exhausted) -> SchemaMismatch? {
        for isExclusive in [false, true] {
            let ids = isExclusive ? node.keywords.general.oneOf : node.keywords.general.anyOf
            var (closest, matched): (SchemaMismatch?, Int?) = (nil, nil)
            for (index, id) in ids.enumerated() {
                if let found = try check(value, against: id, &evaluated) {
                    closest = closest?.closer(found) ?? found
                    continue
                }
                if isExclusive, let first = matched {
                    return SchemaMismatch("matches both oneOf[\(first)] and oneOf[\(index)]")
                }
                matched = index
                if !isExclusive, evaluated == nil { break }
            }
            if matched == nil, let closest { return closest }
        }
        return nil
    }

    private mutating func checkArray(
        _ elements: [SchemaValue], node: SchemaNode, _ evaluated: inout Evaluated
    ) throws(Exhausted) -> SchemaMismatch? {
        let arrays = node.keywords.arrays
        if let found = try arrays.mismatch(of: elements, budget: &budget) { return found }
        for (index, element) in elements.enumerated() {
            guard let id = index < arrays.prefix.count ? arrays.prefix[index] : arrays.items else {
                break
            }
            if let found = try check(element, against: id) { return found.inside(.element(index)) }
            evaluated?.insert(index)
        }
        guard let id = arrays.contains else { return nil }
        var count = 0
        for (index, element) in elements.enumerated() where try check(element, against: id) == nil {
            count += 1
            evaluated?.insert(index)
        }
        if arrays.containsCount.contains(count) { return nil }
        return SchemaMismatch(
            "has \(count) elements that match 'contains', outside the allowed range")
    }

    /// Checks scalar members first: one of them usually tells the alternatives of a union apart,
    /// and descending into each alternative of a recursive union would take exponential time.
    private mutating func checkObject(
        _ members: [SchemaValue.Member], node: SchemaNode, _ evaluated: inout Evaluated
    ) throws(Exhausted) -> SchemaMismatch? {
        try budget.spend(members.count)
        for index in members.indices where !members[index].value.isContainer {
            if let found = try checkMember(members[index], at: index, node: node, &evaluated) {
                return found
            }
        }
        if let found = try node.keywords.objects.mismatch(of: members, budget: &budget) {
            return found
        }
        for index in members.indices where members[index].value.isContainer {
            if let found = try checkMember(members[index], at: index, node: node, &evaluated) {
                return found
            }
        }
        return nil
    }

    private mutating func checkMember(
        _ member: SchemaValue.Member, at index: Int, node: SchemaNode, _ evaluated: inout Evaluated
    ) throws(Exhausted) -> SchemaMismatch? {
        let name = member.name
        try budget.spend(bytes: name.count)
        if let id = node.keywords.objects.names, let found = try check(.string(name), against: id) {
            return SchemaMismatch("has a name that \(found.predicate)").inside(.member(name))
        }
        var ids = node.keywords.objects.properties[name].map { [$0] } ?? []
        for (pattern, id) in node.keywords.objects.patterns
        where try pattern.isFound(in: name, budget: &budget) { ids.append(id) }
        if ids.isEmpty, let id = node.keywords.objects.additional { ids = [id] }
        for id in ids {
            if let found = try check(member.value, against: id) {
                return found.inside(.member(name))
            }
            evaluated?.insert(index)
        }
        return nil
    }

    /// Applies `unevaluatedItems` or `unevaluatedProperties`.
    private mutating func checkRest(
        _ value: SchemaValue, against id: ID, _ evaluated: inout Evaluated
    ) throws(Exhausted) -> SchemaMismatch? {
        var parts: [(step: SchemaMismatch.Step, value: SchemaValue)] = []
        if case .array(let all) = value { parts = all.enumerated().map { (.element($0), $1) } }
        if case .object(let all) = value { parts = all.map { (.member($0.name), $0.value) } }
        try budget.spend(parts.count)
        for (index, part) in parts.enumerated() where evaluated?.insert(index).inserted == true {
            if let found = try check(part.value, against: id) { return found.inside(part.step) }
        }
        return nil
    }
}
