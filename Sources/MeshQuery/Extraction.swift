// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// What an index keeps of a record.
package struct Extract: Hashable, Sendable {
    /// The value as a whole, where it is no object and no list.
    package var value = Scalar.null
    /// The fields that are in no list, in the order of `Extraction.fields`.
    package var fields: [Scalar]
    /// For each list its elements, each with its fields in the order of `Extraction.lists`.
    package var elements: [[[Scalar]]]
    /// The text of each field that is searched.
    package var texts: [String]
}

/// Takes out of records what an index names, in one pass over their bytes.
package struct Extraction: Sendable {
    /// A list, and what is kept of its elements.
    package struct List: Hashable, Sendable {
        package let path: [String]
        package var fields: [IndexDefinition.Field]
    }

    /// A place in a value on the way to what is wanted.
    private struct Place {
        var below: [String: Place] = [:]
        var field: Int?
        var text: Int?
        var list: Int?
        /// Whether what stands here counts as the value as a whole.
        var isValue = false
    }

    package let fields: [IndexDefinition.Field]
    package let lists: [List]
    private let textCount: Int
    private var top = Place()
    private var elements: [Place] = []

    /// Prepares for a definition.
    package init(_ definition: IndexDefinition) {
        fields = definition.fields.filter { $0.path.list == nil }
        var lists: [List] = []
        for field in definition.fields {
            guard let path = field.path.list else { continue }
            if let index = lists.firstIndex(where: { $0.path == path }) {
                lists[index].fields.append(field)
            } else {
                lists.append(List(path: path, fields: [field]))
            }
        }
        self.lists = lists
        textCount = definition.texts.count
        for (index, field) in fields.enumerated() {
            Self.change(&top, field.path.names) { $0.field = index }
        }
        for (index, text) in definition.texts.enumerated() {
            Self.change(&top, text.names) { $0.text = index }
        }
        // A counter is shown as an object with this member.
        Self.change(&top, ["value"]) { $0.isValue = true }
        for (index, list) in lists.enumerated() {
            Self.change(&top, list.path) { $0.list = index }
            var element = Place()
            for (index, field) in list.fields.enumerated() {
                Self.change(&element, field.path.names) { $0.field = index }
            }
            elements.append(element)
        }
    }

    private static func change(
        _ place: inout Place, _ names: some Collection<String>, change: (inout Place) -> Void
    ) {
        guard let name = names.first else { return change(&place) }
        Self.change(&place.below[name, default: Place()], names.dropFirst(), change: change)
    }

    /// What is wanted of a record; of one whose value is no JSON nothing.
    ///
    /// Where a list stands in the place of a field, the field has no value.
    package func extract(_ bytes: [UInt8]?) -> Extract {
        let empty = Extract(
            fields: Array(repeating: .null, count: fields.count),
            elements: Array(repeating: [], count: lists.count),
            texts: Array(repeating: "", count: textCount))
        guard let bytes else { return empty }
        var found = empty
        do {
            var json = try StrictJSON(bytes)
            if ![.object, .array].contains(json.kind) {
                found.value = try Self.scalar(&json)
            } else {
                try read(&json, top, found: &found)
            }
            try json.end()
            return found
        } catch { return empty }
    }

    private func read(
        _ json: inout StrictJSON, _ place: Place, found: inout Extract
    ) throws(StrictJSON.Failure) {
        switch json.kind {
        case .object:
            var members = try json.beginObject()
            while let name = try json.nextMember(&members) {
                if let below = place.below[name] {
                    try read(&json, below, found: &found)
                } else {
                    try json.skipValue()
                }
            }
        case .array:
            guard let list = place.list else { return try json.skipValue() }
            var items = try json.beginArray()
            while try json.nextElement(&items) {
                var row = [Scalar](repeating: .null, count: lists[list].fields.count)
                try element(&json, elements[list], fields: lists[list].fields, row: &row)
                found.elements[list].append(row)
            }
        case .text, .number, .bool, .null:
            let scalar = try Self.scalar(&json)
            if place.isValue { found.value = scalar }
            if let field = place.field {
                found.fields[field] = scalar.taken(for: fields[field].kind)
            }
            if let text = place.text { found.texts[text] = scalar.words }
        }
    }

    private func element(
        _ json: inout StrictJSON, _ place: Place, fields: [IndexDefinition.Field],
        row: inout [Scalar]
    ) throws(StrictJSON.Failure) {
        switch json.kind {
        case .object:
            var members = try json.beginObject()
            while let name = try json.nextMember(&members) {
                if let below = place.below[name] {
                    try element(&json, below, fields: fields, row: &row)
                } else {
                    try json.skipValue()
                }
            }
        case .array: try json.skipValue()
        case .text, .number, .bool, .null:
            let scalar = try Self.scalar(&json)
            if let field = place.field { row[field] = scalar.taken(for: fields[field].kind) }
        }
    }

    private static func scalar(_ json: inout StrictJSON) throws(StrictJSON.Failure) -> Scalar {
        switch json.kind {
        case .text: return .text(try json.text())
        case .bool: return .bool(try json.bool())
        case .null:
            _ = try json.isNull()
            return .null
        case .number, .object, .array:
            let text = String(decoding: try json.raw(), as: UTF8.self)
            return Double(text).map { .number($0) } ?? .null
        }
    }
}

extension Scalar {
    /// The value as a field of a kind has it: tables that were imported hold numbers as text.
    fileprivate func taken(for kind: IndexDefinition.Kind) -> Scalar {
        switch (kind, self) {
        case (.number, .text(let text)):
            guard let number = Double(text), number.isFinite else { return self }
            return .number(number)
        case (.text, .number): return .text(words)
        default: return self
        }
    }

    /// What a person reads.
    package var words: String {
        switch self {
        case .null: return ""
        case .bool(let value): return "\(value)"
        case .number(let value): return Int64(exactly: value).map { "\($0)" } ?? "\(value)"
        case .text(let text): return text
        }
    }
}
