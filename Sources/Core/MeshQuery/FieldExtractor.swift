// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The indexed values of one record. A `Cell` is the value of one field, as queries see it.
package struct ExtractedFields: Sendable {
    /// One cell for each of `FieldExtractor.fields`.
    package var fields: [Cell]
    /// The values of fields that hold a list although their path has no `[]`.
    package var implicitListValues: [(field: Int, cell: Cell)] = []
    /// For each of `FieldExtractor.lists` its elements, each with one cell per field.
    package var elements: [[[Cell]]]
    /// The text of each field that is searched.
    package var texts: [String]
}

/// Extracts the indexed fields from a JSON record, in one pass over its bytes.
package struct FieldExtractor: Sendable {
    /// A list, and the indexed fields of its elements.
    package struct List: Hashable, Sendable {
        package let path: [String]
        package var fields: [IndexDefinition.Field]
    }

    /// A node in the tree of all indexed paths.
    private struct Node {
        var children: [String: Node] = [:]
        var fields: [Int] = []
        /// Fields of the list whose element is being read.
        var elementFields: [(list: Int, field: Int)] = []
        var text: Int?
        var list: Int?

        mutating func update(_ names: some Collection<String>, _ change: (inout Node) -> Void) {
            guard let name = names.first else { return change(&self) }
            children[name, default: Node()].update(names.dropFirst(), change)
        }
    }

    /// The lists that enclose the value being read.
    private struct Context {
        var depth = 0
        /// The indexed lists whose current element this is, and the depth of that element.
        var elementDepths: [Int: Int] = [:]
    }

    /// `_value`, then the declared fields outside lists, then the metadata.
    package let fields: [IndexDefinition.Field]
    /// The number of leading `fields` that come from the JSON value.
    package let valueFieldCount: Int
    package let lists: [List]
    /// The result for a record that has none of the fields.
    private let empty: ExtractedFields
    private var root = Node()

    /// - Parameter metadata: those of `IndexDefinition.metadata` to add, unless they are declared.
    package init(_ definition: IndexDefinition, metadata: [IndexDefinition.Field] = []) {
        let declared: [IndexDefinition.Field] = definition.fields.filter { $0.path.list == nil }
        let added: [IndexDefinition.Field] = metadata.filter { !definition.declares($0.path) }
        fields = [IndexDefinition.Field(.value)] + declared + added
        valueFieldCount = 1 + declared.count
        lists = definition.fields.compactMap(\.path.list).distinct.map { path in
            List(path: path, fields: definition.fields.filter { $0.path.list == path })
        }
        empty = ExtractedFields(
            fields: Array(repeating: Cell(.null, .missing), count: fields.count),
            elements: Array(repeating: [], count: lists.count),
            texts: Array(repeating: "", count: definition.texts.count))
        for (index, field) in fields.prefix(valueFieldCount).enumerated() {
            // A counter is an object with the member `value`.
            root.update(index == 0 ? ["value"] : field.path.names) { $0.fields.append(index) }
        }
        for (index, text) in definition.texts.enumerated() {
            root.update(text.names) { $0.text = index }
        }
        for (index, list) in lists.enumerated() {
            root.update(list.path) { $0.list = index }
            for (number, field) in list.fields.enumerated() {
                root.update(list.path + field.path.names) {
                    $0.elementFields.append((index, number))
                }
            }
        }
    }

    /// If the bytes are not valid JSON, all fields are reported as missing.
    package func extract(_ bytes: [UInt8]) -> ExtractedFields {
        var found = empty
        do {
            var json = try StrictJSON(bytes)
            let node = json.kind == .object ? root : Node(fields: [0])
            try read(&json, node, in: Context(), into: &found)
            try json.end()
            return found
        } catch { return empty }
    }

    /// Extracts a record's fields, including its metadata.
    package func extract(_ bytes: [UInt8], writtenMs: Int64, writer: String?) -> ExtractedFields {
        var found: ExtractedFields = extract(bytes)
        for index in valueFieldCount..<fields.count {
            if fields[index].path == .written {
                found.fields[index] = Cell(.integer(writtenMs), .plain)
            } else if let writer {
                found.fields[index] = Cell(.text(writer), .plain)
            }
        }
        return found
    }

    /// Reads a member's value. Each element of an array is indexed under the member's path.
    private func read(
        _ json: inout StrictJSON, _ node: Node, in context: Context,
        into found: inout ExtractedFields
    ) throws(StrictJSON.Failure) {
        guard json.kind == .array else {
            // A single value where a list is expected counts as its only element.
            let list = json.kind == .null ? nil : node.list
            return try readItem(&json, node, elementOf: list, in: context, into: &found)
        }
        for field in node.fields { found.fields[field] = Cell(.null, .list) }
        setElementFields(of: node, in: context, into: &found) { _ in Cell(.null, .list) }
        var (items, inner) = (try json.beginArray(), context)
        inner.depth += 1
        while try json.nextElement(&items) {
            try readItem(&json, node, elementOf: node.list, in: inner, into: &found)
        }
    }

    private func readItem(
        _ json: inout StrictJSON, _ node: Node, elementOf list: Int?, in context: Context,
        into found: inout ExtractedFields
    ) throws(StrictJSON.Failure) {
        var context = context
        if let list {
            let cells = Array(repeating: Cell(.null, .missing), count: lists[list].fields.count)
            found.elements[list].append(cells)
            context.elementDepths[list] = context.depth
        }
        switch json.kind {
        case .array:
            store(node, in: context, into: &found) { _ in Cell(.null, .list) }
            try json.skipValue()
        case .object:
            store(node, in: context, into: &found) { _ in Cell(.null, .object) }
            var members = try json.beginObject()
            while let name = try json.nextMember(&members) {
                if let child = node.children[name] {
                    try read(&json, child, in: context, into: &found)
                } else {
                    try json.skipValue()
                }
            }
        case .number:
            let digits = String(decoding: try json.raw(), as: UTF8.self)
            store(node, in: context, into: &found) { Cell(digits: digits, as: $0) }
            if let text = node.text { found.texts[text] += digits + " " }
        case .text, .bool, .null:
            let value = try Scalar(reading: &json)
            store(node, in: context, into: &found) { Cell(value, as: $0) }
            if let text = node.text { found.texts[text] += value.plainText + " " }
        }
    }

    private func store(
        _ node: Node, in context: Context, into found: inout ExtractedFields,
        cell: (IndexDefinition.Kind) -> Cell
    ) {
        for field in node.fields {
            let cell = cell(fields[field].kind)
            found.fields[field] = context.depth == 0 ? cell : Cell(.null, .list)
            if context.depth > 0 { found.implicitListValues.append((field, cell)) }
        }
        setElementFields(of: node, in: context, into: &found, cell: cell)
    }

    private func setElementFields(
        of node: Node, in context: Context, into found: inout ExtractedFields,
        cell: (IndexDefinition.Kind) -> Cell
    ) {
        for (list, field) in node.elementFields {
            guard let depth = context.elementDepths[list] else { continue }
            found.elements[list][found.elements[list].count - 1][field] =
                depth == context.depth ? cell(lists[list].fields[field].kind) : Cell(.null, .list)
        }
    }
}
