// SPDX-License-Identifier: Apache-2.0

/// A keyword in a schema document, with typed access to its value.
struct SchemaKeyword {
    let name: String
    let value: SchemaValue
    /// The subschema that has the keyword.
    let owner: SchemaLinker.Location

    var location: SchemaLinker.Location { owner.appending(name.utf8) }

    func mustBe(_ expected: String) -> QueryError {
        owner.refusal("\(name) must be \(expected), not \(value.summary)")
    }

    func text() throws(QueryError) -> String {
        guard case .string(let text) = value else { throw mustBe("a string") }
        return String(decoding: text, as: UTF8.self)
    }

    func flag() throws(QueryError) -> Bool {
        guard case .bool(let flag) = value else { throw mustBe("true or false") }
        return flag
    }

    func number() throws(QueryError) -> SchemaNumber {
        guard case .number(let number) = value else { throw mustBe("a number") }
        return number
    }

    func count() throws(QueryError) -> Int {
        guard let count = try number().asCount else { throw mustBe("a non-negative integer") }
        return count
    }

    func elements() throws(QueryError) -> [SchemaValue] {
        guard case .array(let elements) = value else { throw mustBe("an array") }
        return elements
    }

    func members() throws(QueryError) -> [SchemaValue.Member] {
        guard case .object(let members) = value else { throw mustBe("an object") }
        return members
    }

    func texts() throws(QueryError) -> [SchemaValue.Text] {
        try elements().map { element throws(QueryError) in
            guard case .string(let text) = element else {
                throw owner.refusal("\(name) must list strings, not \(element.summary)")
            }
            return text
        }
    }

    func kinds() throws(QueryError) -> Set<SchemaValue.Kind> {
        let words =
            value.kind == .array
            ? try texts().map { String(decoding: $0, as: UTF8.self) } : [try text()]
        var kinds: Set<SchemaValue.Kind> = []
        for word in words {
            guard let kind = SchemaValue.Kind(rawValue: word) else {
                throw owner.refusal("unknown type '\(word)'")
            }
            kinds.insert(kind)
        }
        return kinds
    }
}
