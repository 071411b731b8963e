// SPDX-License-Identifier: Apache-2.0

internal import GRDB
internal import GRDBSQLite
internal import Glibc
internal import MeshStore

/// Opens the SQLite file of the notes, and replaces it if it is corrupt.
struct NotesFile {
    let path: String
    let disk: any DatabaseDisk

    private var draft: String { path + "-new" }

    /// A corrupt file that cannot be replaced, as on a full disk, does not prevent the start.
    ///
    /// - Returns: the file, and the error if a corrupt one could not be replaced.
    func open(notify: (StorageEvent) -> Void) throws -> (DatabaseQueue, failure: StoreError?) {
        // A power cut may have come between the two renames of `replace`.
        if disk.size(of: path) == nil, disk.size(of: draft) != nil {
            try disk.move(draft, to: path)
        }
        do {
            let queue: DatabaseQueue = try Self.connect(to: path)
            try Self.verify(queue)
            return (queue, nil)
        } catch  where isCorruption(error) {
            let keptRows: Result<Int, StoreError> = Result { try replace() }
                .mapError(StoreError.init(translating:))
            notify(.notesCorrupt(StoreError(translating: error), keptRows: keptRows))
            if case .failure(let failure) = keptRows { return (try unreplaced(), failure) }
            return (try Self.connect(to: path), nil)
        }
    }

    /// Opens the file on a read-only disk. If it cannot be read there, every note is absent.
    func openReadOnly() throws -> DatabaseQueue {
        // The server must start and serve its records without the notes.
        let file: DatabaseQueue? = try? DatabaseQueue(path: path, configuration: Self.readOnly)
        return try file ?? DatabaseQueue(configuration: Self.readOnly)
    }

    private static var readOnly: Configuration {
        var configuration = Configuration()
        configuration.readonly = true
        return configuration
    }

    /// Returns the corrupt file if it opens. Otherwise every note is absent, and writes fail.
    private func unreplaced() throws -> DatabaseQueue {
        // The failure has been reported, and the server must serve its records without the notes.
        if disk.size(of: path) != nil, let queue = try? Self.connect(to: path) { return queue }
        return try DatabaseQueue(configuration: Self.readOnly)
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
        let queue = try DatabaseQueue(path: draft)
        let count: Int = try queue.write { db in
            try Self.createTable(in: db)
            for row in rows {
                try db.each("INSERT OR IGNORE INTO note VALUES(?, ?, ?)", list: row) { _ in false }
            }
            return db.totalChangesCount
        }
        try queue.close()
        try disk.move(path, to: path + "-damaged")
        try disk.move(draft, to: path)
        return count
    }

    /// A scan ends at a corrupt page, so the table and each kind are read from both ends.
    ///
    /// Rows may repeat. Any error but corruption is thrown, because a later try may read more.
    /// SQLite reports an unreadable sector as corruption.
    func readableRows() throws -> [[SQLValue]] {
        let queue: DatabaseQueue
        do { queue = try DatabaseQueue(path: path) } catch  where isCorruption(error) { return [] }
        // Expiry rebuilds its timers only if all are gone, and would not miss a few.
        let filters: [String] =
            ["WHERE kind <> '\(NoteKind.expiry.rawValue)'"]
            + NoteKind.allCases.filter { $0 != .expiry }.map { "WHERE kind = '\($0.rawValue)'" }
        var rows: [[SQLValue]] = []
        for filter in filters {
            for order in ["kind, name", "kind DESC, name DESC"] {
                do {
                    try queue.inDatabase { db in
                        try db.each("SELECT * FROM note \(filter) ORDER BY \(order)") { row in
                            rows.append((0..<3).map(row.value))
                            return true
                        }
                    }
                } catch  where isCorruption(error) { continue }
            }
        }
        return rows
    }

    /// Reads every page, because `connect` reads only the schema.
    private static func verify(_ queue: DatabaseQueue) throws {
        let finding: String? = try queue.inDatabase {
            try String.fetchOne($0, sql: "PRAGMA quick_check(1)")
        }
        if finding != "ok" { throw DatabaseError(resultCode: .SQLITE_CORRUPT, message: finding) }
    }

    private static func connect(to path: String) throws -> DatabaseQueue {
        var configuration = Configuration()
        configuration.prepareDatabase { try $0.execute(sql: "PRAGMA cache_size = -256") }
        let queue = try DatabaseQueue(path: path, configuration: configuration)
        do {
            try queue.write { db in
                try createTable(in: db)
                // This changes nothing, but fails if the table cannot be written as it is defined.
                try db.execute(sql: "INSERT INTO note SELECT kind, name, value FROM note WHERE 0")
            }
        } catch  where StoreError(translating: error) == .diskFull {
            // Existing notes stay readable on a full disk.
        }
        return queue
    }

    private static func createTable(in db: Database) throws {
        try db.execute(
            sql: """
                CREATE TABLE IF NOT EXISTS note(kind TEXT, name BLOB, value BLOB NOT NULL,
                PRIMARY KEY(kind, name)) WITHOUT ROWID
                """)
    }
}
