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

    private let tables: IndexTables
    private let db: Database
    private var countDeltas: [StatisticKey: Int] = [:]

    init(_ tables: IndexTables, _ db: Database) {
        self.tables = tables
        self.db = db
    }

    /// Replaces a key's rows; nil removes them. If the namespace's audience has changed, such as
    /// from per-site to all sites, records that were written for the old audience are skipped.
    mutating func put(_ state: KeyState?, of key: RecordKey, in scope: Scope) throws {
        guard IndexTables.audience(of: scope) == tables.audience else { return }
        let name = KeyName(scope: scope, key: key)
        try remove(Self.rowKey(of: name))
        for (entry, version) in (state?.listed ?? []).enumerated() {
            try add(tables.extractor.extract(version.record), of: name, entry: entry)
        }
    }

    private static func rowKey(of name: KeyName) -> [SQLValue] {
        let site = if case .site(let siteName) = name.scope.audience { siteName } else { "" }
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

    private mutating func remove(_ rowKey: [SQLValue]) throws {
        let rows = try db.rows(
            "SELECT id, counted FROM \(tables.rows) WHERE key = ? AND site = ?", list: rowKey
        ) { (id: $0["id"].value, counted: $0["counted"].bytes) }
        for row in rows {
            let id: [SQLValue] = [row.id]
            // `counted` lists the (field, shape) pairs that the row added to the statistics.
            var counted = row.counted[...]
            while let field = counted.popFirst(), let shape = counted.popFirst() {
                countDeltas[StatisticKey(field: field, shape: shape), default: 0] -= 1
            }
            try db.run("DELETE FROM \(tables.rows) WHERE id = ?", list: id)
            for table in [tables.members] + tables.extractor.lists.indices.map(tables.elements) {
                try db.run("DELETE FROM \(table) WHERE doc = ?", list: id)
            }
            if !tables.definition.texts.isEmpty {
                try db.run("DELETE FROM \(tables.texts) WHERE rowid = ?", list: id)
            }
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
        let countedKeys = Self.statisticKeys(of: extract, tables.extractor)
        for statistic in countedKeys { countDeltas[statistic, default: 0] += 1 }
        let counted: [UInt8] = countedKeys.flatMap { [$0.field, $0.shape] }
        let countedColumn: SQLValue = counted.isEmpty ? .null : .bytes(counted)
        try insert(
            tables.rows, [.null] + rowKey + extract.fields.flatMap(Self.columns) + [countedColumn])
        let id = SQLValue.int(db.lastInsertedRowID)
        for (field, cell) in extract.implicitListValues {
            try insert(tables.members, [id, .int(Int64(field))] + Self.columns(cell))
        }
        for (list, elements) in extract.elements.enumerated() {
            for cells in elements {
                try insert(tables.elements(list), [id] + cells.flatMap(Self.columns))
            }
        }
        guard !extract.texts.isEmpty else { return }
        let texts = try extract.texts.map {
            try TextSearch.indexed($0, tables.definition.tokenizer)
        }
        try insert(
            "\(tables.texts)(rowid, \(tables.textColumns.joined(separator: ", ")))",
            [id] + texts.map { SQLValue.text($0) })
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
