// SPDX-License-Identifier: Apache-2.0

// The JSON Schema keywords that validate a value without applying a subschema to it. Each lookup or
// hash is charged 16 extra bytes, so that it costs at least one step of the budget.

extension SchemaNode.General {
    func mismatch(
        of value: SchemaValue, budget: inout SchemaBudget
    ) throws(SchemaBudget.Exhausted) -> SchemaMismatch? {
        if isNever { return SchemaMismatch("is not allowed") }
        if !kinds.isEmpty, !kinds.contains(value.kind) {
            guard case .number(let number) = value, number.isInteger, kinds.contains(.integer)
            else { return SchemaMismatch(type: value.kind, allowed: kinds) }
        }
        for (ordered, set) in choices {
            try budget.spend(bytes: value.size)
            if !set.contains(value) { return SchemaMismatch(choice: value, allowed: ordered) }
        }
        return nil
    }
}

extension SchemaNode.Numbers {
    func mismatch(
        of number: SchemaNumber, budget: inout SchemaBudget
    ) throws(SchemaBudget.Exhausted) -> SchemaMismatch? {
        try budget.spend(bytes: number.digits.count)
        func mismatch(_ reason: @autoclosure @escaping () -> String) -> SchemaMismatch {
            SchemaMismatch("is \(SchemaValue.number(number).summary), \(reason())")
        }
        if minimum.map({ number < $0 }) == true || exclusiveMinimum.map({ number <= $0 }) == true {
            return mismatch("below the allowed range")
        }
        if maximum.map({ number > $0 }) == true || exclusiveMaximum.map({ number >= $0 }) == true {
            return mismatch("above the allowed range")
        }
        guard let multipleOf else { return nil }
        try budget.spend(1 + number.digits.count / 4)
        return number.isMultiple(of: multipleOf)
            ? nil : mismatch("not a multiple of \(multipleOf)")
    }
}

extension SchemaNode.Strings {
    func mismatch(
        of text: SchemaValue.Text, budget: inout SchemaBudget
    ) throws(SchemaBudget.Exhausted) -> SchemaMismatch? {
        if length.minimum > 0 || length.maximum < text.count {
            try budget.spend(bytes: text.count)
            let count = text.count { $0 & 0xc0 != 0x80 }
            guard length.contains(count) else {
                return SchemaMismatch("has \(count) characters, outside the allowed range")
            }
        }
        guard let pattern, try !pattern.isFound(in: text, budget: &budget) else { return nil }
        return SchemaMismatch("does not match \(pattern.text)")
    }
}

extension SchemaNode.Arrays {
    func mismatch(
        of elements: [SchemaValue], budget: inout SchemaBudget
    ) throws(SchemaBudget.Exhausted) -> SchemaMismatch? {
        guard length.contains(elements.count) else {
            return SchemaMismatch("has \(elements.count) elements, outside the allowed range")
        }
        guard isUnique else { return nil }
        var seen: [SchemaValue: Int] = [:]
        for (index, element) in elements.enumerated() {
            try budget.spend(bytes: 16 + element.size)
            if let first = seen.updateValue(index, forKey: element) {
                return SchemaMismatch("is a duplicate of element \(first)").inside(.element(index))
            }
        }
        return nil
    }
}

extension SchemaNode.Objects {
    func mismatch(
        of members: [SchemaValue.Member], budget: inout SchemaBudget
    ) throws(SchemaBudget.Exhausted) -> SchemaMismatch? {
        guard size.contains(members.count) else {
            return SchemaMismatch("has \(members.count) properties, outside the allowed range")
        }
        func has(_ name: SchemaValue.Text) throws(SchemaBudget.Exhausted) -> Bool {
            try budget.spend(bytes: 16 + name.count)
            return SchemaValue.object(members)[name] != nil
        }
        for name in required where try !has(name) {
            return SchemaMismatch("is missing").inside(.member(name))
        }
        for (present, names) in dependentRequired where try has(present) {
            for name in names where try !has(name) {
                return SchemaMismatch(
                    "is missing, and \(String(decoding: present, as: UTF8.self)) requires it"
                ).inside(.member(name))
            }
        }
        return nil
    }
}
