// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import GRDB
internal import MeshCore
internal import MeshQuery
internal import MeshReplication
internal import MeshRules

/// Updates the tables of one namespace within a transaction. Call `finish` before it commits.
struct IndexWriter {
    /// A field's position in `IndexTables.allFields`, and a shape that a record has there.
    private struct Tally: Hashable {
        let field: UInt8
        let shape: UInt8
    }

    private let tables: IndexTables
    private let db: Database
    private var changes: [Tally: Int] = [:]

    init(_ tables: IndexTables, _ db: Database) {
        self.tables = tables
        self.db = db
    }

    /// Replaces the rows of a key; nil removes them. Scopes of earlier policies are ignored.
    mutating func put(_ state: KeyState?, of key: RecordKey, in scope: Scope) throws {
        guard IndexTables.audience(of: scope) == tables.audience else { return }
        let site = if case .site(let name) = scope.audience { name } else { "" }
        let identity = ["\(key)".databaseValue, site.databaseValue]
        try remove(identity)
        for (entry, version) in (state?.listed ?? []).enumerated() {
            try add(
                tables.extraction.extract(version.record.body), identity + [entry.databaseValue])
        }
    }

    func finish() throws {
        for (tally, change) in changes where change != 0 {
            try run(
                """
                INSERT INTO \(tables.shapes) VALUES(?, ?, ?)
                ON CONFLICT DO UPDATE SET count = count + excluded.count
                """,
                [tally.field.databaseValue, tally.shape.databaseValue, change.databaseValue])
        }
    }

    private mutating func remove(_ identity: [DatabaseValue]) throws {
        let rows = try Row.fetchAll(
            db.cachedStatement(
                sql: "SELECT id, counted FROM \(tables.rows) WHERE key = ? AND site = ?"),
            arguments: StatementArguments(identity))
        for row in rows {
            let id: [DatabaseValue] = [row[0]]
            var counted = (try row.decode(Data?.self, atIndex: 1) ?? Data())[...]
            while let field = counted.popFirst(), let shape = counted.popFirst() {
                changes[Tally(field: field, shape: shape), default: 0] -= 1
            }
            try run("DELETE FROM \(tables.rows) WHERE id = ?", id)
            for table in [tables.members] + tables.extraction.lists.indices.map(tables.elements) {
                try run("DELETE FROM \(table) WHERE doc = ?", id)
            }
            if !tables.definition.texts.isEmpty {
                try run("DELETE FROM \(tables.texts) WHERE rowid = ?", id)
            }
        }
    }

    private mutating func add(_ extract: Extract, _ identity: [DatabaseValue]) throws {
        let tallies = Self.tallies(of: extract, tables.extraction)
        for tally in tallies { changes[tally, default: 0] += 1 }
        let counted = Data(tallies.flatMap { [$0.field, $0.shape] })
        let last = counted.isEmpty ? .null : counted.databaseValue
        try insert(tables.rows, [.null] + identity + extract.fields.flatMap(Self.columns) + [last])
        let id = db.lastInsertedRowID.databaseValue
        for (field, cell) in extract.members {
            try insert(tables.members, [id, field.databaseValue] + Self.columns(cell))
        }
        for (list, elements) in extract.elements.enumerated() {
            for cells in elements {
                try insert(tables.elements(list), [id] + cells.flatMap(Self.columns))
            }
        }
        guard !extract.texts.isEmpty else { return }
        let texts = try extract.texts.map { try TextSearch.indexed($0, tables.definition.parts) }
        try insert(
            "\(tables.texts)(rowid, \(tables.textColumns.joined(separator: ", ")))",
            [id] + texts.map(\.databaseValue))
    }

    private static func tallies(of extract: Extract, _ extraction: Extraction) -> Set<Tally> {
        var tallies: Set<Tally> = []
        func count(_ cell: Cell, _ field: Int) {
            guard cell.shape.isCounted else { return }
            tallies.insert(Tally(field: UInt8(clamping: field), shape: cell.shape.rawValue))
        }
        for (field, cell) in extract.fields.enumerated() { count(cell, field) }
        for (field, cell) in extract.members { count(cell, field) }
        var first = extract.fields.count
        for (list, elements) in zip(extraction.lists, extract.elements) {
            for cells in elements {
                for (field, cell) in cells.enumerated() { count(cell, first + field) }
            }
            first += list.fields.count
        }
        return tallies
    }

    private static func columns(_ cell: Cell) -> [DatabaseValue] {
        [cell.value.stored, cell.shape.rawValue.databaseValue]
    }

    private func insert(_ table: String, _ values: [DatabaseValue]) throws {
        let others = String(repeating: ",?", count: values.count - 1)
        try run("INSERT INTO \(table) VALUES(?\(others))", values)
    }

    private func run(_ sql: String, _ values: [DatabaseValue]) throws {
        try db.cachedStatement(sql: sql).execute(arguments: StatementArguments(values))
    }
}
