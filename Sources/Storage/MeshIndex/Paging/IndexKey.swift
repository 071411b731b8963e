// SPDX-License-Identifier: Apache-2.0

internal import MeshSQL

/// The columns of a composite index, from which its name is derived.
///
/// It is an ordinary SQLite index, so every server version maintains it and drops it with its
/// table.
struct IndexKey: Sendable {
    /// A condition that every row meets. SQLite uses a partial index only for statements that
    /// repeat its condition, so the index cannot change the plans of others, such as clients' SQL.
    static let predicate = "entry >= 0"
    /// A new index is sorted in memory, because erasing a key could not wipe a temporary file.
    private static let sortBytesMax = 32 << 20
    private static let sortBytesPerRow = 40

    let table: String
    let name: String
    private let terms: [SortOrder.Term]

    init(table: String, terms: [SortOrder.Term]) {
        (self.table, self.terms) = (table, terms)
        name = terms.reduce("\(table)_by") { "\($0)_\($1.column)\($1.descends ? "_desc" : "")" }
    }

    static func names(on table: String, in db: Database) throws -> [String] {
        try db.rows(
            "SELECT name FROM pragma_index_list(?1) WHERE name GLOB ?1 || '_by_*'", .text(table)
        ) { $0.only.text }
    }

    func exists(in db: Database) throws -> Bool {
        try db.first("SELECT 1 FROM pragma_index_info(?)", .text(name)) { _ in true } ?? false
    }

    func fitsInMemory(_ db: Database) throws -> Bool {
        let sizes = terms.map { "ifnull(length(CAST(\($0.column) AS BLOB)), 0)" }
        let bytes: Int = try db.integer(
            """
            SELECT sum(size) FROM (
                SELECT \(Self.sortBytesPerRow) + \(sizes.joined(separator: " + ")) AS size
                FROM \(table) LIMIT \(Self.sortBytesMax / Self.sortBytesPerRow))
            """)
        return bytes <= Self.sortBytesMax
    }

    func create(_ db: Database) throws {
        let columns: String = terms.map(\.sql).joined(separator: ", ")
        try db.execute(sql: "CREATE INDEX \(name) ON \(table)(\(columns)) WHERE \(Self.predicate)")
    }
}
