// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshQuery
internal import MeshSQL

/// The SQLite tables that index one namespace.
///
/// The tables hold only indexed fields; query results come from the verified records. Field N has
/// two columns: `fN` for its value, and `sN` for its *shape* (the kind of JSON). `doc` refers to an
/// `id` in `rows`, and `counted` lists the (field, shape) pairs that a row added to `shapes`.
struct IndexTables: Sendable {
    /// The SQL for one field. The key and the site have the constant shape 0, a plain value.
    struct Column {
        let value: String
        let shape: String
        let field: IndexDefinition.Field
        /// The field's position in its table; nil for the key and the site.
        let number: Int?
    }

    /// Identifies the namespace in the names of its tables.
    let number: Int64
    let definition: IndexDefinition
    /// Who replicates the indexed records (sites, a group or all), encoded by `audience(of:)`.
    let audience: String
    let extractor: FieldExtractor

    init(
        number: Int64, _ definition: IndexDefinition, audience: String,
        metadata: [IndexDefinition.Field] = IndexDefinition.metadata
    ) {
        self.number = number
        self.definition = definition
        self.audience = audience
        extractor = FieldExtractor(definition, metadata: metadata)
    }

    /// One row for each record, and for each entry of a log.
    var rows: String { "t\(number)" }
    /// One row for each element of a list that has `[]` in the definition.
    func elements(_ list: Int) -> String { "e\(number)_\(list)" }
    /// One row for each element of a list found in a field that is defined without `[]`.
    var members: String { "m\(number)" }
    /// The text for full-text search, normalised by `TextFolding`.
    var texts: String { "x\(number)" }
    /// The number of records with each shape, by position in `allFields`.
    var shapes: String { "n\(number)" }

    var allFields: [IndexDefinition.Field] {
        extractor.fields + extractor.lists.flatMap(\.fields)
    }
    var isPerSite: Bool { audience == Self.perSite }

    private static let perSite = "site"

    /// Encodes a scope's audience. All scopes of a per-site namespace give the same string.
    static func audience(of scope: Scope) -> String {
        if case .site = scope.audience { perSite } else { "@\(scope.audience)" }
    }

    func listIndex(_ path: [String]?) -> Int? { extractor.lists.firstIndex { $0.path == path } }

    /// - Parameter table: the alias of `rows`, or of `elements` for a path with `[]`.
    func column(of path: FieldPath, in table: String) -> Column? {
        if path == .key || path == .site, let name = columnName(of: path) {
            return Column(
                value: "\(table).\(name)", shape: "0", field: .init(path, .text), number: nil)
        }
        let fields = listIndex(path.list).map { extractor.lists[$0].fields } ?? extractor.fields
        return fields.firstIndex { $0.path == path }.map {
            Column(
                value: "\(table).f\($0)", shape: "\(table).s\($0)", field: fields[$0], number: $0)
        }
    }

    /// The value column in `rows`; nil for a path with `[]`.
    func columnName(of path: FieldPath) -> String? {
        if path == .key || path == .site { return path == .key ? "key" : "site" }
        return extractor.fields.firstIndex { $0.path == path }.map { "f\($0)" }
    }

    /// The index that `create` makes over all rows, by a column and then by key, site and entry.
    /// Nil for `f0`, whose index is partial, and for `site` unless the namespace is per site.
    func baseIndex(on column: String) -> String? {
        (column == "f0" || (column == "site" && !isPerSite)) ? nil : "\(rows)_\(column)"
    }

    func create(_ db: Database) throws {
        let collate = "COLLATE \"\(Collation.name(of: definition.locale))\""
        func columns(_ fields: [IndexDefinition.Field]) -> String {
            fields.enumerated().map { "f\($0) \($1.kind.columnType) \(collate), s\($0)" }
                .joined(separator: ", ")
        }
        var statements = [
            """
            CREATE TABLE \(rows)(id INTEGER PRIMARY KEY, key TEXT NOT NULL, site TEXT NOT NULL,
                entry INTEGER NOT NULL, \(columns(extractor.fields)), counted)
            """,
            "CREATE UNIQUE INDEX \(rows)_key ON \(rows)(key, site, entry)",
            "CREATE INDEX \(rows)_duplicate ON \(rows)(key, site, entry) WHERE entry > 0",
            "CREATE TABLE \(members)(doc INTEGER, field INTEGER, f \(collate), s)",
            "CREATE INDEX \(members)_doc ON \(members)(doc)",
            "CREATE INDEX \(members)_f ON \(members)(field, f)",
            "CREATE TABLE \(shapes)(field, shape, count, PRIMARY KEY(field, shape)) WITHOUT ROWID",
        ]
        if isPerSite { statements.append("CREATE INDEX \(rows)_site ON \(rows)(site, key, entry)") }
        for field in extractor.fields.indices {
            // The columns follow the sort order of a page, so a page reads only its own rows. Few
            // records have field 0, `_value`, so its index is partial.
            let filter = field == 0 ? "WHERE f0 IS NOT NULL" : ""
            statements.append(
                "CREATE INDEX \(rows)_f\(field) ON \(rows)(f\(field), key, site, entry) \(filter)")
        }
        for (index, list) in extractor.lists.enumerated() {
            let (table, values) = (elements(index), list.fields.indices.map { "f\($0)" })
            statements.append("CREATE TABLE \(table)(doc INTEGER, \(columns(list.fields)))")
            statements.append("CREATE INDEX \(table)_doc ON \(table)(doc)")
            for value in values {
                // Covering, so that a condition on one element reads no row.
                let all = ([value] + values.filter { $0 != value }).joined(separator: ", ")
                statements.append("CREATE INDEX \(table)_\(value) ON \(table)(\(all), doc)")
            }
        }
        if !definition.texts.isEmpty {
            let all = textColumns + [TextSearch.options(for: definition.tokenizer)]
            statements.append(
                "CREATE VIRTUAL TABLE \(texts) USING fts5(\(all.joined(separator: ", ")))")
        }
        for statement in statements { try db.execute(sql: statement) }
    }

    var textColumns: [String] { definition.texts.indices.map { "w\($0)" } }

    func drop(_ db: Database) throws {
        for table in [rows, members, texts, shapes] + extractor.lists.indices.map(elements) {
            try db.execute(sql: "DROP TABLE IF EXISTS \(table)")
        }
    }

    /// Drops the tables and their entry in the catalogue.
    func delete(_ db: Database) throws {
        try drop(db)
        try db.run("DELETE FROM namespace WHERE number = ?", .int(number))
    }

    /// Counts the log entries that have the key of an earlier one. It reads only those keys.
    ///
    /// - Parameter matches: a table with the `id` of each row to consider; nil for all rows.
    func duplicateCount(among matches: String? = nil, _ db: Database) throws -> Int {
        let all: String =
            "SELECT count(*) FROM \(rows) d INDEXED BY \(rows)_duplicate WHERE d.entry > 0"
        guard let matches else { return try db.integer(all) }
        return try db.integer(
            """
            \(all) AND +d.id IN (SELECT id FROM \(matches)) AND EXISTS (
                SELECT 1 FROM \(rows) o INDEXED BY \(rows)_key
                WHERE o.key = d.key AND o.site = d.site AND o.entry < d.entry
                AND +o.id IN (SELECT id FROM \(matches)))
            """)
    }

    func statistics(of namespace: String, _ db: Database) throws -> FieldStatistics {
        var statistics = FieldStatistics(of: namespace, definition)
        let fields = allFields
        try db.each("SELECT field, shape, count FROM \(shapes)") { row in
            let field = Int(clamping: row["field"].int)
            if fields.indices.contains(field),
                let shape = Cell.Shape(rawValue: UInt8(clamping: row["shape"].int))
            {
                statistics[fields[field].path, shape] = Int(clamping: row["count"].int)
            }
            return true
        }
        return statistics
    }
}

extension IndexDefinition.Kind {
    /// The affinity converts SQL operands: a text field equals a number with the same digits.
    fileprivate var columnType: String {
        switch self {
        case .number: "NUMERIC"
        case .text: "TEXT"
        case .any, .boolean: Scalar.untypedColumn
        }
    }
}

extension Scalar {
    /// The declared type of columns that may hold booleans.
    static let untypedColumn = "BLOB"

    /// Whole numbers are stored as integers, which leaves the reals 0.0 and 1.0 for booleans. They
    /// equal SQL's FALSE and TRUE, and can still be told from numbers in a result.
    var stored: SQLValue {
        switch self {
        case .null: .null
        case .bool(let value): .real(value ? 1 : 0)
        case .integer(let value): .int(value)
        case .number(let value): .real(value)
        case .text(let text): .text(text)
        }
    }

    /// Reads the value column of a field.
    init(_ stored: SQLValue) {
        switch stored {
        case .null, .bytes, .bytes32: self = .null
        case .int(let value): self = .integer(value)
        case .real(let value): self.init(storedReal: value)
        case .text(let bytes): self = .text(String(decoding: bytes, as: UTF8.self))
        }
    }

    init(storedReal value: Double) {
        self = value == 0 || value == 1 ? .bool(value == 1) : .number(value)
    }
}
