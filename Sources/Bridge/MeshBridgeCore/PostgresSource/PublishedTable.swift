// SPDX-License-Identifier: Apache-2.0

/// A table in a publication, whether or not a source mirrors it.
package struct PublishedTable: Decodable, Sendable {
    let id: UInt32
    let quotedName: String
    let columns: Set<String>
    /// The partitions whose changes `publish_via_partition_root` sends under this table's name.
    let hiddenPartitions: Set<UInt32>
}

/// What one publication contributes to a stream that names several.
struct StreamedPublication: Sendable {
    private let name: String
    private let tables: [UInt32: PublishedTable]
    private let mirrored: Set<UInt32>

    /// - Parameter table: the source's table. If it is not published yet, all its columns will be.
    init(name: String, contents: [PublishedTable], table: SourceTable) {
        let planned: [PublishedTable] = table.partitions.map {
            PublishedTable(
                id: $0.id, quotedName: $0.quotedName, columns: Set(table.columns.map(\.name)),
                hiddenPartitions: [])
        }
        self.name = name
        tables = Dictionary((planned + contents).map { ($0.id, $0) }) { $1 }
        mirrored = Set(planned.map(\.id))
    }

    /// Says why this publication would break a stream with the other, or hide its changes.
    func conflict(with other: StreamedPublication) -> String? {
        guard name != other.name else { return nil }
        return tables.values.compactMap { table -> String? in
            if !table.hiddenPartitions.isDisjoint(with: other.mirrored) {
                return "The publication \(name) sets publish_via_partition_root, which hides the "
                    + "changes of \(table.quotedName) from its source; use another"
            }
            guard let twin = other.tables[table.id], twin.columns != table.columns else {
                return nil
            }
            return "The publications \(min(name, other.name)) and \(max(name, other.name)) have "
                + "different columns of \(table.quotedName), so they cannot share a stream; "
                + "use only one of them"
        }.min()
    }
}
