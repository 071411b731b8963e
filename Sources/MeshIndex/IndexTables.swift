// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import GRDB
internal import MeshQuery

/// The tables in which the records of one namespace are found.
///
/// `t` has a row for each key with the fields that stand once, `e` a row for each element of a
/// list, `x` the text that is searched. They hold no values: what is shown comes from the records,
/// which are verified, and not from here.
struct IndexTables: Sendable {
    let number: Int64
    let definition: IndexDefinition
    let extraction: Extraction

    init(number: Int64, _ definition: IndexDefinition) {
        self.number = number
        self.definition = definition
        extraction = Extraction(definition)
    }

    var rows: String { "t\(number)" }
    var texts: String { "x\(number)" }
    func elements(_ list: Int) -> String { "e\(number)_\(list)" }

    /// The column of a field that stands once in a record.
    func column(of path: FieldPath) -> String? {
        switch path {
        case .key: "key"
        case .site: "site"
        case .value: "v"
        default: extraction.fields.firstIndex { $0.path == path }.map { "f\($0)" }
        }
    }

    /// The column of a field of a list's elements.
    func column(of path: FieldPath, in list: Int) -> String? {
        extraction.lists[list].fields.firstIndex { $0.path.names == path.names }.map { "c\($0)" }
    }

    func list(_ path: [String]) -> Int? { extraction.lists.firstIndex { $0.path == path } }

    func create(_ db: Database) throws {
        let fields = extraction.fields.indices.map { "f\($0)" }
        try db.execute(
            sql: """
                CREATE TABLE \(rows)(\((["id INTEGER PRIMARY KEY", "key", "site", "v"] + fields)
                    .joined(separator: ", ")));
                CREATE UNIQUE INDEX \(rows)_key ON \(rows)(key, site);
                CREATE INDEX \(rows)_v ON \(rows)(v) WHERE v IS NOT NULL;
                """)
        for field in fields {
            try db.execute(sql: "CREATE INDEX \(rows)_\(field) ON \(rows)(\(field))")
        }
        for (index, list) in extraction.lists.enumerated() {
            let (table, columns) = (elements(index), list.fields.indices.map { "c\($0)" })
            try db.execute(
                sql: """
                    CREATE TABLE \(table)(doc INTEGER, \(columns.joined(separator: ", ")));
                    CREATE INDEX \(table)_doc ON \(table)(doc);
                    """)
            for column in columns {
                // With the others beside it, so that a question about one element reads no row.
                let all = [column] + columns.filter { $0 != column } + ["doc"]
                try db.execute(
                    sql:
                        "CREATE INDEX \(table)_\(column) ON \(table)(\(all.joined(separator: ", ")))"
                )
            }
        }
        guard !definition.texts.isEmpty else { return }
        let columns = definition.texts.indices.map { "w\($0)" }.joined(separator: ", ")
        let cutting =
            switch definition.parts {
            case .words: "tokenize = 'unicode61 remove_diacritics 2', prefix = '2 3 4'"
            case .trigrams: "tokenize = 'trigram'"
            }
        try db.execute(sql: "CREATE VIRTUAL TABLE \(texts) USING fts5(\(columns), \(cutting))")
    }

    func drop(_ db: Database) throws {
        let lists = extraction.lists.indices.map(elements)
        for table in [rows, texts] + lists {
            try db.execute(sql: "DROP TABLE IF EXISTS \(table)")
        }
    }

    /// Puts what is kept of a record in the place of what was; nil takes it out.
    func put(_ key: String, site: String, _ value: [UInt8]?, isThere: Bool, db: Database) throws {
        let known = try Int64.fetchOne(
            db.cachedStatement(sql: "SELECT id FROM \(rows) WHERE key = ? AND site = ?"),
            arguments: [key, site])
        if let known {
            try run(db, "DELETE FROM \(rows) WHERE id = ?", values: [known])
            for list in extraction.lists.indices {
                try run(db, "DELETE FROM \(elements(list)) WHERE doc = ?", values: [known])
            }
            if !definition.texts.isEmpty {
                try run(db, "DELETE FROM \(texts) WHERE rowid = ?", values: [known])
            }
        }
        guard isThere else { return }
        let extract = extraction.extract(value)
        let values: [(any DatabaseValueConvertible)?] =
            [known, key, site, extract.value.stored] + extract.fields.map(\.stored)
        try insert(db, rows, values: values)
        let id = known ?? db.lastInsertedRowID
        for (list, elements) in extract.elements.enumerated() {
            for element in elements {
                try insert(db, self.elements(list), values: [id] + element.map(\.stored))
            }
        }
        if !definition.texts.isEmpty {
            let columns = definition.texts.indices.map { "w\($0)" }.joined(separator: ", ")
            try insert(db, "\(texts)(rowid, \(columns))", values: [id] + extract.texts)
        }
    }

    private func insert(
        _ db: Database, _ table: String, values: [(any DatabaseValueConvertible)?]
    ) throws {
        let places = Array(repeating: "?", count: values.count).joined(separator: ", ")
        try run(db, "INSERT INTO \(table) VALUES(\(places))", values: values)
    }

    private func run(
        _ db: Database, _ sql: String, values: [(any DatabaseValueConvertible)?]
    ) throws {
        try db.cachedStatement(sql: sql).execute(arguments: StatementArguments(values))
    }
}

extension Scalar {
    /// As SQLite orders values: numbers, then text, then what is true or false.
    var stored: DatabaseValue {
        switch self {
        case .null: .null
        case .bool(let value): Data([value ? 1 : 0]).databaseValue
        case .number(let value): Int64(exactly: value)?.databaseValue ?? value.databaseValue
        case .text(let text): text.databaseValue
        }
    }

    init(_ stored: DatabaseValue) {
        switch stored.storage {
        case .null: self = .null
        case .int64(let value): self = .number(Double(value))
        case .double(let value): self = .number(value)
        case .string(let text): self = .text(text)
        case .blob(let data): self = .bool(data.first == 1)
        }
    }
}
