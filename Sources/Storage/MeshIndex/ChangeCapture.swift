// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshQuery
internal import MeshSQL

/// Collects index rows before and after a transaction, to find the live queries that it affects.
struct ChangeCapture {
    /// Capturing stops above this total `IndexChange.weight`, as replaced rows can be of any size.
    private static let weightMax: Int = 20_000

    private let namespace: String
    private let tables: IndexTables
    private let observer: (any IndexObserver)?
    private var isCapturing: Bool
    private var weight: Int = 0
    private var changes: [IndexChange] = []

    init(of namespace: String, _ tables: IndexTables, for observer: (any IndexObserver)?) {
        (self.namespace, self.tables, self.observer) = (namespace, tables, observer)
        isCapturing = observer?.observes(namespace) ?? false
    }

    mutating func record(
        _ key: RecordKey, in scope: Scope, of db: Database, around write: () throws -> Void
    ) throws {
        guard isCapturing else { return try write() }
        let key: String = "\(key)"
        let site: String = scope.siteName ?? ""
        let before: [IndexedRow] = try rows(of: key, at: site, in: db)
        try write()
        let after: [IndexedRow] = try rows(of: key, at: site, in: db)
        let change = IndexChange(key: key, site: site, before: before, after: after)
        changes.append(change)
        weight += change.weight
        if weight > Self.weightMax { (isCapturing, changes) = (false, []) }
    }

    /// Call this after the commit.
    func report() {
        guard let observer else { return }
        // Either the changes were too large to capture, or no live query existed at the start. A
        // live query may exist by now, so report that any row may have changed.
        guard isCapturing else { return observer.indexReplaced(namespace) }
        let collator = Collator(locale: tables.definition.locale)
        observer.indexChanged(
            changes, in: namespace, matcher: RowMatcher(collate: collator.compare))
    }

    private func rows(of key: String, at site: String, in db: Database) throws -> [IndexedRow] {
        let fields: [IndexDefinition.Field] = tables.extractor.fields
        let found: [(id: Int64, row: IndexedRow)] = try db.rows(
            "SELECT \(Self.columns(of: fields)), id FROM \(tables.rows) WHERE key = ? AND site = ?",
            .text(key), .text(site)
        ) { ($0["id"].int, try $0.read(fields, into: IndexedRow(key: key, site: site))) }
        return try found.map { try completing($0.row, id: .int($0.id), in: db) }
    }

    /// Adds a row's list elements and searchable text from the other tables.
    private func completing(_ row: IndexedRow, id: SQLValue, in db: Database) throws -> IndexedRow {
        var row: IndexedRow = row
        let fields: [IndexDefinition.Field] = tables.extractor.fields
        try db.each("SELECT f, s, field FROM \(tables.members) WHERE doc = ?", list: [id]) {
            member in
            let number = Int(clamping: member["field"].int)
            guard fields.indices.contains(number) else { throw CorruptIndexRow() }
            row.fields[fields[number].path]?.members.append(try member.cell(at: 0))
            return true
        }
        for (number, list) in tables.extractor.lists.enumerated() {
            row.lists[list.path] = try db.rows(
                "SELECT \(Self.columns(of: list.fields)) FROM \(tables.elements(number)) WHERE doc = ?",
                id
            ) { try $0.read(list.fields, into: IndexedRow()) }
        }
        if tables.definition.texts.isEmpty { return row }
        let sql: String = "SELECT * FROM \(tables.texts) WHERE rowid = ?"
        row.texts = try db.first(sql, id) { text in (0..<text.count).map { text[$0].bytes } } ?? []
        return row
    }

    /// Field N has two columns: `fN` holds its value and `sN` its `Cell.Shape`.
    private static func columns(of fields: [IndexDefinition.Field]) -> String {
        fields.indices.map { "f\($0), s\($0)" }.joined(separator: ", ")
    }
}

extension SQLRow {
    fileprivate func cell(at column: Int32) throws -> Cell {
        guard let shape = Cell.Shape(rawValue: UInt8(clamping: self[column + 1].int)) else {
            throw CorruptIndexRow()
        }
        return Cell(Scalar(self[column].value), shape)
    }

    fileprivate func read(_ fields: [IndexDefinition.Field], into row: IndexedRow) throws
        -> IndexedRow
    {
        var row: IndexedRow = row
        for (number, field) in fields.enumerated() {
            row.fields[field.path.inElement] = IndexedRow.Field(
                try cell(at: Int32(2 * number)), kind: field.kind)
        }
        return row
    }
}
