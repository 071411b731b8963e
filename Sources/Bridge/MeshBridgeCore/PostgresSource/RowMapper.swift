// SPDX-License-Identifier: Apache-2.0

/// Turns a table's rows and their changes into messages.
package struct RowMapper: Sendable {
    package let table: SourceTable
    /// The columns to read, in the order in which this type expects a row's values.
    package let columns: [SourceTable.Column]
    /// A hash of the settings and the table's definition. A checkpoint stores it.
    package let version: String
    private let tableVersion: TableVersion
    private let mapping: Mapping
    private let topic: String
    private let isFiltered: Bool
    /// Whether no other row or source can own the record at a row's address.
    private let isAddressExclusive: Bool
    private let identifier: RowIdentifier
    private let rowEncoder: RowEncoder
    private let conditionEncoder: RowEncoder

    package init(_ table: SourceTable, settings: PostgresSourceSettings, mapping: Mapping) {
        (self.table, self.mapping, topic) = (table, mapping, settings.topic)
        let selection: [SourceTable.Column] = settings.selection(from: table)
        let trimmed: Set<String> = mapping.delimitedFields.intersection(
            selection.filter(\.isPadded).map(\.name))
        identifier = RowIdentifier(table, selection: selection, mapping: mapping, trimmed: trimmed)
        columns = identifier.columns
        tableVersion = TableVersion(table, settings: settings, trimmed: trimmed)
        version = tableVersion.text
        isFiltered = !mapping.conditionFields.isEmpty
        isAddressExclusive = table.requiredIdentity(for: mapping) == mapping.addressFields
        rowEncoder = RowEncoder(selection)
        conditionEncoder = RowEncoder(columns, only: mapping.conditionFields)
    }

    package var warning: String? { table.warning(for: mapping) }

    /// Whether records that were written with an earlier `version` need no snapshot. The checkpoint
    /// must have the new version before the next write, or a new partition's removal is missed.
    package func continues(from earlier: String) -> Bool { tableVersion.continues(from: earlier) }

    /// Returns a row's message, or nil if the filter excludes the row. A row that cannot be mapped
    /// to a record's address in the mesh still gets a message, which later becomes a dead letter.
    package func message(for row: [ColumnValue]) -> Message? {
        messageUnlessExcluded(for: row, body: rowEncoder.json(row))
    }

    /// Adds the messages for an insert, update or delete to the batch.
    ///
    /// The WAL omits large (TOASTed) values that did not change. `readCurrent` fetches such values
    /// from the table, and returns nil if the row is gone. The table may be ahead of the WAL, so an
    /// earlier call may have fetched a value that is newer than `change`. To avoid going back to an
    /// older value, the columns in `columnsToRequery` are fetched from the table too.
    package func add(
        _ change: RowChange, layout: RowLayout, to batch: inout RowBatch,
        columnsToRequery: Set<String>, readCurrent: (RowLookup) throws -> [ColumnValue]?
    ) throws {
        let relation = layout.relation
        for case let row? in [change.old, change.new] where row.count != relation.columns.count {
            throw BridgeError("PostgreSQL sent a row that does not match its table")
        }
        let old = change.old.map(layout.select)
        var new = change.new ?? []
        for (index, value) in zip(new.indices, change.old ?? [])
        where new[index] == .unchanged && relation.identity.contains(index) { new[index] = value }
        let selected = change.new == nil ? nil : layout.select(new)
        if layout.hasOldValues, selected == old { return }
        // Delete the old record. If the new row has the same address, it replaces this deletion.
        if let removal = removal(before: change, layout: layout) { batch.add(removal) }
        guard let selected else { return }
        let walMessage: Message? = message(for: selected)
        let indexesToFetch = layout.indexes.filter {
            let mayBeStale = columnsToRequery.contains(relation.columns[$0])
            return new[$0] == .unchanged || (mayBeStale && !relation.identity.contains($0))
        }
        let isExcluded: Bool =
            walMessage == nil && layout.conditionIndexes.isDisjoint(with: indexesToFetch)
        if isExcluded || indexesToFetch.isEmpty { return batch.add(admitted: walMessage) }
        let lookup = RowLookup(
            relation: relation.id, columns: indexesToFetch.map { relation.columns[$0] },
            identity: relation.identity.map { (relation.columns[$0], new[$0]) })
        guard let values = try readCurrent(lookup) else {
            // The change that removed the row comes later, and will update the record.
            if let record = address(of: selected) { batch.withdraw(record) }
            return
        }
        for (index, value) in zip(indexesToFetch, values) { new[index] = value }
        batch.add(admitted: message(for: layout.select(new)))
    }

    package func layout(of relation: Relation) throws(SnapshotNeeded) -> RowLayout {
        let indexes = columns.compactMap { relation.columns.firstIndex(of: $0.name) }
        let identity: [String] = relation.identity.map { relation.columns[$0] }
        guard indexes.count == columns.count,
            table.requiredIdentity(for: mapping).isSubset(of: identity)
        else { throw .definitionChanged }
        return RowLayout(
            relation: relation, indexes: indexes,
            conditionIndexes: Set(mapping.conditionFields.compactMap(relation.columns.firstIndex)),
            hasOldConditions: mapping.conditionFields.isSubset(of: identity),
            hasOldValues: Set(indexes).isSubset(of: relation.identity))
    }

    /// Removes the record or dead letter that the row may have had. Without old values for the
    /// conditions, the row counts as admitted: deleting a missing record writes nothing.
    private func removal(before change: RowChange, layout: RowLayout) -> Message? {
        if change.isInsert { return nil }
        if layout.hasOldConditions {
            return change.old.flatMap { messageUnlessExcluded(for: layout.select($0), body: nil) }
        }
        return (change.old ?? change.new).map(layout.select).map {
            message(for: $0, body: nil, record: address(of: $0))
        }
    }

    private func messageUnlessExcluded(for row: [ColumnValue], body: @autoclosure () -> [UInt8]?)
        -> Message?
    {
        do {
            guard let record = try addressUnlessExcluded(of: row) else { return nil }
            return message(for: row, body: body(), record: record)
        } catch {
            // The runner meets this error again, and gives it as the dead letter's reason.
            return message(
                for: row, body: body(), record: isAddressExclusive ? address(of: row) : nil)
        }
    }

    private func message(for row: [ColumnValue], body: [UInt8]?, record: RecordAddress?) -> Message
    {
        Message(
            topic: topic, row: body, record: record,
            id: record == nil ? identifier.id(of: row) : nil)
    }

    private func address(of row: [ColumnValue]) -> RecordAddress? {
        try? RecordAddress(mapping.deletion(row: identifier.addressJSON(of: row), topic: topic))
    }

    private func addressUnlessExcluded(of row: [ColumnValue]) throws -> RecordAddress? {
        if isFiltered, try !mapping.admits(row: conditionEncoder.json(row)) { return nil }
        let json: [UInt8] = identifier.addressJSON(of: row)
        return RecordAddress(try mapping.deletion(row: json, topic: topic))
    }
}

/// Asks for the current values of some columns of one row.
package struct RowLookup: Sendable {
    package let relation: UInt32
    package let columns: [String]
    package let identity: [(column: String, value: ColumnValue)]
}

/// Where the selected columns are in the rows of a relation. Partitions can differ in their order.
package struct RowLayout: Sendable {
    package let relation: Relation
    let indexes: [Int]
    let conditionIndexes: Set<Int>
    /// Whether the replica identity has the columns of `filter` and `delete_when`.
    let hasOldConditions: Bool
    /// Whether the replica identity has all selected columns.
    let hasOldValues: Bool

    func select(_ row: [ColumnValue]) -> [ColumnValue] { indexes.map { row[$0] } }
}
