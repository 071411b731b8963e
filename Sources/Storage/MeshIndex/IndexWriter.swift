// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshQuery
internal import MeshReplication
internal import MeshRules
internal import MeshSQL

/// Updates a namespace's query index within a transaction. Call `finish` before it commits.
///
/// A record has one row of indexed fields in `tables.rows`. Each item of a JSON list gets a further
/// row. The item goes to `tables.elements` if the index declares a list (`tags[]`), and to
/// `tables.members` if the index declares a plain field (`tags`). In an append-only namespace, a
/// key can have several records (`KeyState.listed`), and `entry` is a record's index in that array.
struct IndexWriter {
    /// The key of one statistics counter: a position in `IndexTables.allFields`, and the kind of
    /// JSON value found in that field (a `Cell.Shape`, such as null or list).
    private struct StatisticKey: Hashable {
        let field: UInt8
        let shape: UInt8
    }

    /// The statements for a table of list items or of text, whose rows belong to one of `rows`.
    private struct ChildTable {
        let select: String
        let delete: String
        let insertionTarget: String

        init(_ name: String, parent: String, columns: [String]) {
            let list: String = columns.joined(separator: ", ")
            select = "SELECT \(list) FROM \(name) WHERE \(parent) = ? ORDER BY rowid"
            delete = "DELETE FROM \(name) WHERE \(parent) = ?"
            insertionTarget = "\(name)(\(parent), \(list))"
        }
    }

    private typealias Row = [SQLValue]

    private let tables: IndexTables
    private let db: Database
    /// The columns of `tables.rows` that depend on the record's value.
    private let valueColumns: [String]
    private let selectRows: String
    private let children: [ChildTable]
    /// Consecutive records mostly change the same columns.
    private var lastUpdate: (columns: [Int], sql: String) = ([], "")
    private var countDeltas: [StatisticKey: Int] = [:]

    init(_ tables: IndexTables, _ db: Database) {
        func names(_ fields: [IndexDefinition.Field]) -> [String] {
            fields.indices.flatMap { ["f\($0)", "s\($0)"] }
        }
        self.tables = tables
        self.db = db
        valueColumns = names(tables.extractor.fields) + ["counted"]
        selectRows = """
            SELECT \(valueColumns.joined(separator: ", ")), id FROM \(tables.rows)
            WHERE key = ? AND site = ? ORDER BY entry
            """
        var children = [ChildTable(tables.members, parent: "doc", columns: ["field", "f", "s"])]
        for (number, list) in tables.extractor.lists.enumerated() {
            children.append(
                ChildTable(tables.elements(number), parent: "doc", columns: names(list.fields)))
        }
        if !tables.definition.texts.isEmpty {
            children.append(ChildTable(tables.texts, parent: "rowid", columns: tables.textColumns))
        }
        self.children = children
    }

    /// Replaces a key's rows; nil removes them. If the namespace's audience has changed, such as
    /// from per-site to all sites, records that were written for the old audience are skipped.
    mutating func put(_ state: KeyState?, of key: RecordKey, in scope: Scope) throws {
        guard IndexTables.audience(of: scope) == tables.audience else { return }
        let name = KeyName(scope: scope, key: key)
        let stored: [(id: SQLValue, values: Row)] = try db.rows(
            selectRows, list: Self.rowKey(of: name)
        ) { row in (row["id"].value, (0..<row.count - 1).map { row[$0].value }) }
        for row in stored { uncount(row.values) }
        let versions: [StoredVersion] = state?.listed ?? []
        for (entry, version) in versions.enumerated() {
            let extract: ExtractedFields = tables.extractor.extract(version.record)
            if entry < stored.count {
                try update(stored[entry].id, from: stored[entry].values, to: extract)
            } else {
                try add(extract, of: name, entry: entry)
            }
        }
        for row in stored.dropFirst(versions.count) {
            try db.run("DELETE FROM \(tables.rows) WHERE id = ?", row.id)
            for table in children { try db.run(table.delete, row.id) }
        }
    }

    private static func rowKey(of name: KeyName) -> [SQLValue] {
        let site = name.scope.siteName ?? ""
        return [.text("\(name.key)"), .text(site)]
    }

    func finish() throws {
        for (statistic, delta) in countDeltas where delta != 0 {
            try db.run(
                """
                INSERT INTO \(tables.shapes) VALUES(?, ?, ?)
                ON CONFLICT DO UPDATE SET count = count + excluded.count
                """,
                list: [
                    .int(Int64(statistic.field)), .int(Int64(statistic.shape)), .int(Int64(delta)),
                ])
        }
    }

    /// Sets only the columns that differ, because SQLite rewrites the index of each that is set.
    private mutating func update(_ id: SQLValue, from old: Row, to extract: ExtractedFields) throws
    {
        let new: Row = countedValues(of: extract)
        let changed: [Int] = new.indices.filter { new[$0] != old[$0] }
        if changed != lastUpdate.columns {
            let list: String = changed.map { "\(valueColumns[$0]) = ?" }.joined(separator: ", ")
            lastUpdate = (changed, "UPDATE \(tables.rows) SET \(list) WHERE id = ?")
        }
        if !changed.isEmpty { try db.run(lastUpdate.sql, list: changed.map { new[$0] } + [id]) }
        for (table, rows) in zip(children, try childRows(of: extract)) {
            let stored: [Row] = try db.rows(table.select, id) { $0.indexRow }
            if stored == rows { continue }
            try db.run(table.delete, id)
            for row in rows { try insert(table.insertionTarget, [id] + row) }
        }
    }

    /// The column `counted` lists the (field, shape) pairs that a row added to the statistics.
    private mutating func uncount(_ values: Row) {
        guard case .bytes(let pairs)? = values.last else { return }
        var counted: ArraySlice<UInt8> = pairs[...]
        while let field = counted.popFirst(), let shape = counted.popFirst() {
            countDeltas[StatisticKey(field: field, shape: shape), default: 0] -= 1
        }
    }

    /// Adds a record to the statistics without giving it a row.
    mutating func count(_ extract: ExtractedFields) {
        for statistic in Self.statisticKeys(of: extract, tables.extractor) {
            countDeltas[statistic, default: 0] += 1
        }
    }

    mutating func add(_ extract: ExtractedFields, of name: KeyName, entry: Int) throws {
        let rowKey: [SQLValue] = Self.rowKey(of: name) + [.int(Int64(entry))]
        let values: Row = countedValues(of: extract)
        try insert(tables.rows, [.null] + rowKey + values)
        let id = SQLValue.int(db.lastInsertedRowID)
        for (table, rows) in zip(children, try childRows(of: extract)) {
            for row in rows { try insert(table.insertionTarget, [id] + row) }
        }
    }

    /// Adds a record to the statistics, and returns its `valueColumns`.
    private mutating func countedValues(of extract: ExtractedFields) -> Row {
        let countedKeys = Self.statisticKeys(of: extract, tables.extractor)
        for statistic in countedKeys { countDeltas[statistic, default: 0] += 1 }
        let counted: [UInt8] = countedKeys.sorted { ($0.field, $0.shape) < ($1.field, $1.shape) }
            .flatMap { [$0.field, $0.shape] }
        let countedColumn: SQLValue = counted.isEmpty ? .null : .bytes(counted)
        return extract.fields.flatMap(Self.columns) + [countedColumn]
    }

    /// A record's rows in each of `children`.
    private func childRows(of extract: ExtractedFields) throws -> [[Row]] {
        let members: [Row] = extract.implicitListValues.map {
            [SQLValue.int(Int64($0.field))] + Self.columns($0.cell)
        }
        var all: [[Row]] = [members]
        for list in extract.elements { all.append(list.map { $0.flatMap(Self.columns) }) }
        if extract.texts.isEmpty { return all }
        let texts: Row = try extract.texts.map {
            SQLValue.text(try TextSearch.indexed($0, tables.definition.tokenizer))
        }
        return all + [[texts]]
    }

    private static func statisticKeys(of extract: ExtractedFields, _ extractor: FieldExtractor)
        -> Set<StatisticKey>
    {
        var countedKeys: Set<StatisticKey> = []
        func count(_ cell: Cell, _ field: Int) {
            guard cell.shape.isCounted else { return }
            countedKeys.insert(
                StatisticKey(field: UInt8(clamping: field), shape: cell.shape.rawValue))
        }
        for (field, cell) in extract.fields.enumerated() { count(cell, field) }
        for (field, cell) in extract.implicitListValues { count(cell, field) }
        var firstField = extract.fields.count
        for (list, elements) in zip(extractor.lists, extract.elements) {
            for cells in elements {
                for (field, cell) in cells.enumerated() { count(cell, firstField + field) }
            }
            firstField += list.fields.count
        }
        return countedKeys
    }

    private static func columns(_ cell: Cell) -> [SQLValue] {
        [cell.value.stored, .int(Int64(cell.shape.rawValue))]
    }

    private func insert(_ table: String, _ values: [SQLValue]) throws {
        let morePlaceholders = String(repeating: ",?", count: values.count - 1)
        try db.run("INSERT INTO \(table) VALUES(?\(morePlaceholders))", list: values)
    }
}

extension FieldExtractor {
    func extract(_ record: Record) -> ExtractedFields {
        extract(record.body, writtenMs: Int64(record.stamp.milliseconds), writer: record.writer)
    }
}
