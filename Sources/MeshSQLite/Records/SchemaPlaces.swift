// SPDX-License-Identifier: Apache-2.0

internal import GRDB
internal import GRDBSQLite

/// Where in the file each table and index begins.
///
/// These numbers rot like all else, and nothing shows it: a table whose number leads to another
/// one's pages is out of order for SQLite, and whoever then writes it anew gives the other's pages
/// away. In a file with `auto_vacuum` the numbers are 3, 4, 5 and so on, each once, so the one that
/// is missing is the one that has rotted.
struct SchemaPlaces {
    private struct Entry {
        let row: String
        let table: String
        let place: Int
    }

    /// Past GRDB, which gives no connection to a file whose numbers lead out of it.
    private let connection: OpaquePointer?

    /// Puts the number right that has rotted.
    ///
    /// - Parameter connection: to the file, with `writable_schema` on.
    /// - Returns: whether one had. Other connections read the numbers anew then.
    static func right(_ connection: OpaquePointer?) throws -> Bool {
        let entries = try SchemaPlaces(connection: connection).rows(
            "SELECT rowid, tbl_name, rootpage FROM sqlite_master"
        ).map { Entry(row: $0[0], table: $0[1], place: Int($0[2]) ?? 0) }
        guard !entries.isEmpty else { return false }
        let places = Set(3...entries.count + 2)
        let missing = places.subtracting(entries.map(\.place))
        guard missing.count == 1, let place = missing.first,
            let path = sqlite3_db_filename(connection, "main")
        else { return false }
        for one in entries {
            let others = entries.filter { $0.place == one.place && $0.row != one.row }
            if places.contains(one.place), others.isEmpty { continue }
            let tables = Set(([one] + others).map(\.table))
            if try move(one, to: place, in: String(cString: path), if: tables) { return true }
        }
        return false
    }

    /// The schema version, which is readable even if the table definitions are corrupt.
    static func userVersion(_ connection: OpaquePointer?) throws -> Int {
        let file = SchemaPlaces(connection: connection)
        _ = try file.rows("PRAGMA writable_schema = ON")
        return try file.rows("PRAGMA user_version").first?.first.flatMap { Int($0) } ?? 0
    }

    /// Of two with one number it is known by what it leads to which of them has rotted.
    ///
    /// With a wrong number SQLite may understand nothing any more, so each try has a connection of
    /// its own. What is not committed as that ends has never been.
    private static func move(
        _ entry: Entry, to place: Int, in path: String, if tables: Set<String>
    ) throws -> Bool {
        var connection: OpaquePointer?
        defer { sqlite3_close_v2(connection) }
        guard sqlite3_open_v2(path, &connection, SQLITE_OPEN_READWRITE, nil) == SQLITE_OK else {
            return false
        }
        // A backup may read the file just now.
        sqlite3_busy_timeout(connection, 5000)
        let file = SchemaPlaces(connection: connection)
        _ = try file.rows("PRAGMA writable_schema = ON")
        let version = try file.rows("PRAGMA schema_version").first?.first.flatMap { Int($0) } ?? 0
        _ = try file.rows("BEGIN IMMEDIATE")
        _ = try file.rows(
            "UPDATE sqlite_master SET rootpage = \(place) WHERE rowid = \(entry.row)")
        _ = try file.rows("PRAGMA schema_version = \((version + 1) & 0x7fff_ffff)")
        _ = try file.rows("PRAGMA writable_schema = RESET")
        let isRight = tables.allSatisfy { (try? file.isItself($0)) ?? false }
        if isRight { _ = try file.rows("COMMIT") }
        return isRight
    }

    /// Whether what a table's number leads to are rows of that table.
    ///
    /// SQLite finds nothing wrong with rows that have more columns, or values of other types.
    private func isItself(_ table: String) throws -> Bool {
        guard try rows("PRAGMA integrity_check('\(table)')") == [["ok"]] else { return false }
        let types = try rows("SELECT name, lower(type) FROM pragma_table_info('\(table)')").map {
            "typeof(\($0[0])) IN ('\($0[1])', 'null')"
        }
        _ = try rows("SAVEPOINT wider")
        _ = try rows("ALTER TABLE \(table) ADD COLUMN surplus")
        let found = try rows(
            """
            SELECT NOT EXISTS (SELECT 1 FROM \(table)) OR EXISTS (SELECT 1 FROM \(table)
            WHERE surplus IS NULL AND \(types.joined(separator: " AND ")))
            """)
        _ = try rows("ROLLBACK TO wider")
        _ = try rows("RELEASE wider")
        return found == [["1"]]
    }

    private func rows(_ sql: String) throws -> [[String]] {
        var statement: OpaquePointer?
        defer { sqlite3_finalize(statement) }
        var code = sqlite3_prepare_v2(connection, sql, -1, &statement, nil)
        var all: [[String]] = []
        while code == SQLITE_OK || code == SQLITE_ROW {
            code = sqlite3_step(statement)
            guard code == SQLITE_ROW else { break }
            all.append(
                (0..<sqlite3_column_count(statement)).map { column in
                    sqlite3_column_text(statement, column).map { String(cString: $0) } ?? ""
                })
        }
        guard code == SQLITE_DONE else {
            throw DatabaseError(resultCode: ResultCode(rawValue: code))
        }
        return all
    }
}
