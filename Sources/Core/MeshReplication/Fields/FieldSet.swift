// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Assembles a JSON object from the separately versioned fields of one key.
///
/// A record with an empty field name applies to the whole key: a put says that the object exists,
/// and a tombstone that it was deleted. See the article `FieldsFormat`.
package struct FieldSet: Sendable {
    package struct Field: Sendable {
        /// The index of the version that reads return.
        package var winner: Int
        /// The indices of the versions that are concurrent with the winner.
        package var siblings: [Int] = []
    }

    /// Keyed by field name.
    package private(set) var fields: [[UInt8]: Field] = [:]
    private let records: [Record]

    /// Takes the key's live versions. In each field the greatest timestamp wins, then the greatest
    /// dot.
    package init(_ versions: [(record: Record, dot: Dot)]) {
        records = versions.map(\.record)
        for (index, version) in versions.enumerated() {
            guard var field = fields[version.record.part] else {
                fields[version.record.part] = Field(winner: index)
                continue
            }
            let shown = versions[field.winner]
            if (version.record.stamp, version.dot) > (shown.record.stamp, shown.dot) {
                field.siblings.append(field.winner)
                field.winner = index
            } else {
                field.siblings.append(index)
            }
            // A field that was only rewritten to renew its time to live is not a conflict.
            if let loser = field.siblings.last, versions[loser].record.isAutomatic {
                field.siblings.removeLast()
            }
            fields[version.record.part] = field
        }
    }

    /// Whether the object exists, even if it has no fields.
    package var holdsValue: Bool {
        fields.values.contains { records[$0.winner].kind == .put }
    }

    /// The JSON object, with its fields sorted by name.
    package var object: [UInt8] {
        let shown = fields.filter { !$0.key.isEmpty && records[$0.value.winner].kind == .put }
        return FieldObject.encode(
            shown.sorted { $0.key.lexicographicallyPrecedes($1.key) }
                .map { ($0.key, records[$0.value.winner].body) })
    }
}
