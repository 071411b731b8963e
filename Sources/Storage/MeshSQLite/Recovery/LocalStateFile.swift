// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import Glibc
internal import MeshSQL
internal import MeshStore

/// Opens the SQLite file of the unreplicated key-value state (`note`), and replaces a corrupt one.
struct LocalStateFile {
    let path: String
    let disk: any DatabaseDisk

    private var draft: String { path + "-new" }

    /// A corrupt file that cannot be replaced, as on a full disk, does not prevent the start.
    ///
    /// - Returns: the file, and the error if a corrupt one could not be replaced.
    func open(notify: (StorageEvent) -> Void) throws -> (DatabasePool, failure: StoreError?) {
        // A power cut may have come between the two renames of `replace`.
        if disk.size(of: path) == nil, disk.size(of: draft) != nil {
            try disk.move(draft, to: path)
        }
        do {
            let pool: DatabasePool = try Self.connect(to: path)
            try Self.verify(pool)
            return (pool, nil)
        } catch  where isCorruption(error) {
            let keptRows: Result<Int, StoreError> = Result { try replace() }
                .mapError(StoreError.init(translating:))
            notify(.localStateCorrupt(StoreError(translating: error), keptRows: keptRows))
            if case .failure(let failure) = keptRows { return (try unreplaced(), failure) }
            return (try Self.connect(to: path), nil)
        }
    }

    /// Opens the file on a read-only disk. If it cannot be read there, the state is empty.
    func openReadOnly() throws -> DatabasePool {
        // The server must start and serve its records without the state.
        let file: DatabasePool? = try? DatabasePool(path: path, options: Self.readOnly)
        return try file ?? DatabasePool(path: Database.inMemory, options: Self.readOnly)
    }

    private static let readOnly = Database.Options(isReadOnly: true)

    /// Returns the corrupt file if it opens. Otherwise the state is empty, and writes fail.
    private func unreplaced() throws -> DatabasePool {
        // The failure has been reported, and the server must serve its records without the state.
        if disk.size(of: path) != nil, let pool = try? Self.connect(to: path) { return pool }
        return try DatabasePool(path: Database.inMemory, options: Self.readOnly)
    }

    /// Corruption of the header or of the table's definition looks like other errors.
    private func isCorruption(_ error: any Error) -> Bool {
        guard case .database(let code, _) = StoreError(translating: error) else { return false }
        // A file that this user may not write is not corrupt.
        if code == SQLITE_READONLY { return access(path, W_OK) == 0 || errno == ENOENT }
        return [SQLITE_CORRUPT, SQLITE_NOTADB, SQLITE_ERROR].contains(code & 0xff)
    }

    /// Copies the readable rows into a new file, and keeps the old one for inspection.
    ///
    /// - Returns: the number of rows in the new file.
    private func replace() throws -> Int {
        let rows: [[SQLValue]] = try readableRows()
        try disk.remove(draft + "-journal")
        try disk.remove(draft)
        let pool = try DatabasePool(path: draft)
        let count: Int = try pool.write { db in
            try Self.createTable(in: db)
            for row in rows {
                try db.run("INSERT OR IGNORE INTO note VALUES(?, ?, ?)", list: row)
            }
            return db.totalChangesCount
        }
        pool.close()
        try disk.move(path, to: path + "-damaged")
        try disk.move(draft, to: path)
        return count
    }

    /// A scan ends at a corrupt page, so the table and each kind are read from both ends.
    ///
    /// Rows may repeat. Any error but corruption is thrown, because a later try may read more.
    /// SQLite reports an unreadable sector as corruption.
    func readableRows() throws -> [[SQLValue]] {
        let pool: DatabasePool
        do { pool = try DatabasePool(path: path) } catch  where isCorruption(error) { return [] }
        // Drop all expiry timers. They are rebuilt if all are gone, but not if only some are.
        let filters: [String] =
            ["WHERE kind <> '\(LocalStateKind.expiry.rawValue)'"]
            + LocalStateKind.allCases.filter { $0 != .expiry }.map {
                "WHERE kind = '\($0.rawValue)'"
            }
        var rows: [[SQLValue]] = []
        for filter in filters {
            for order in ["kind, name", "kind DESC, name DESC"] {
                do {
                    try pool.withWriter { db in
                        try db.each("SELECT * FROM note \(filter) ORDER BY \(order)") { row in
                            rows.append((0..<3).map { (column: Int32) in row[column].value })
                            return true
                        }
                    }
                } catch  where isCorruption(error) { continue }
            }
        }
        return rows
    }

    /// Reads every page, because `connect` reads only the schema.
    private static func verify(_ pool: DatabasePool) throws {
        let finding: String? = try pool.withWriter {
            try $0.first("PRAGMA quick_check(1)") { $0.only.text }
        }
        if finding != "ok" {
            throw StoreError.database(code: SQLITE_CORRUPT, message: finding ?? "")
        }
    }

    private static func connect(to path: String) throws -> DatabasePool {
        // A commit removes the journal, and only EXTRA syncs that removal.
        let options = Database.Options {
            try $0.execute(sql: "PRAGMA cache_size = -256; PRAGMA synchronous = EXTRA")
        }
        let pool = try DatabasePool(path: path, options: options)
        do {
            try pool.write { db in
                try createTable(in: db)
                // This changes nothing, but fails if the table cannot be written as it is defined.
                try db.execute(sql: "INSERT INTO note SELECT kind, name, value FROM note WHERE 0")
            }
        } catch  where StoreError(translating: error) == .diskFull {
            // Existing rows stay readable on a full disk.
        }
        return pool
    }

    private static func createTable(in db: Database) throws {
        try db.execute(
            sql: """
                CREATE TABLE IF NOT EXISTS note(kind TEXT, name BLOB, value BLOB NOT NULL,
                PRIMARY KEY(kind, name)) WITHOUT ROWID
                """)
    }
}
