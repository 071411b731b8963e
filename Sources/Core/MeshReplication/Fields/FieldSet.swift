// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// The fields of a key, of each the version that is shown.
///
/// The part without a name is the key as a whole: a value there says that it is, a deletion that it
/// was deleted. See the article `FieldsFormat`.
package struct FieldSet: Sendable {
    /// A field of the key.
    package struct Field: Sendable {
        /// The version that is shown, by its place among the versions.
        package var shown: Int
        /// Others that live, since their writers had not seen each other.
        package var siblings: [Int] = []
    }

    /// The fields by name; the one without a name is the key as a whole.
    package private(set) var fields: [[UInt8]: Field] = [:]
    private let records: [Record]

    /// Puts live versions together: of each field the one with the greatest stamp is shown, then
    /// the one with the greatest dot.
    package init(_ versions: [(record: Record, dot: Dot)]) {
        records = versions.map(\.record)
        for (index, version) in versions.enumerated() {
            guard var field = fields[version.record.part] else {
                fields[version.record.part] = Field(shown: index)
                continue
            }
            let shown = versions[field.shown]
            if (version.record.stamp, version.dot) > (shown.record.stamp, shown.dot) {
                field.siblings.append(field.shown)
                field.shown = index
            } else {
                field.siblings.append(index)
            }
            // A field that a renewal merely repeated contradicts nobody.
            if let loser = field.siblings.last, versions[loser].record.isAutomatic {
                field.siblings.removeLast()
            }
            fields[version.record.part] = field
        }
    }

    /// Whether the key holds a value, be it an object without fields.
    package var holdsValue: Bool {
        fields.values.contains { records[$0.shown].kind == .put }
    }

    /// The value of a field; nil where it has none.
    package func value(of name: [UInt8]) -> [UInt8]? {
        guard !name.isEmpty, let field = fields[name] else { return nil }
        return records[field.shown].kind == .put ? records[field.shown].body : nil
    }

    /// The object, its fields in the order of their names.
    package var object: [UInt8] {
        let shown = fields.filter { !$0.key.isEmpty && records[$0.value.shown].kind == .put }
        return FieldObject.encode(
            shown.sorted { $0.key.lexicographicallyPrecedes($1.key) }
                .map { ($0.key, records[$0.value.shown].body) })
    }
}
