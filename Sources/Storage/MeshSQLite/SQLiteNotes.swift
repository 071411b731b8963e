// SPDX-License-Identifier: Apache-2.0

internal import GRDB
internal import GRDBSQLite
internal import Glibc
package import MeshStore
internal import Synchronization

/// Local notes in an SQLite file of their own.
package final class SQLiteNotes: NoteStore {
    /// Nil once the room is closed: GRDB reads through a null pointer then.
    private let queue: Mutex<DatabaseQueue?>

    /// Opens or creates the file on the host's disk.
    package convenience init(path: String) throws(StoreError) {
        try self.init(path: path, on: LocalDisk())
    }

    /// A corrupt file is renamed, so that it can still be inspected, and its readable rows copied.
    init(path: String, on disk: any DatabaseDisk) throws(StoreError) {
        do {
            do {
                queue = Mutex(try Self.openChecked(path, on: disk))
            } catch  where Self.isRot(error, of: path) {
                queue = Mutex(try Self.renew(path, on: disk))
            }
        } catch {
            throw StoreError(translating: error)
        }
    }

    /// Opens the file on a read-only disk. If it cannot be read there, every note is absent.
    init(readOnly path: String) throws {
        var configuration = Configuration()
        configuration.readonly = true
        // The server must start and serve its records without the notes.
        let file: DatabaseQueue? = try? DatabaseQueue(path: path, configuration: configuration)
        queue = Mutex(try file ?? DatabaseQueue(configuration: configuration))
    }

    /// Rot in the file's header or in the table's definition looks like other errors.
    private static func isRot(_ error: any Error, of path: String) -> Bool {
        guard case .database(let code, _) = StoreError(translating: error) else { return false }
        // A file that this user may not write is not rotten.
        if code == SQLITE_READONLY { return access(path, W_OK) == 0 || errno == ENOENT }
        return [SQLITE_CORRUPT, SQLITE_NOTADB, SQLITE_ERROR].contains(code & 0xff)
    }

    /// Makes the file anew with every row that can still be read: deposits are more than hints.
    private static func renew(_ path: String, on disk: any DatabaseDisk) throws
        -> DatabaseQueue
    {
        var rows: [[SQLValue]] = []
        // The file is corrupt, so the scan is expected to end with an error.
        try? DatabaseQueue(path: path).inDatabase { db in
            try db.each("SELECT * FROM note") { row in
                rows.append((0..<3).map(row.value))
                return true
            }
        }
        try disk.move(path, to: path + "-damaged")
        let queue = try open(path)
        try queue.write { db in
            for row in rows {
                try db.each("INSERT OR IGNORE INTO note VALUES(?, ?, ?)", list: row) { _ in false }
            }
        }
        return queue
    }

    /// Opens the file and reads every page, because `open` reads only the schema.
    ///
    /// Without space for a new file, a corrupt one stays in use, so that the server can start.
    private static func openChecked(_ path: String, on disk: any DatabaseDisk) throws
        -> DatabaseQueue
    {
        let queue: DatabaseQueue = try open(path)
        try queue.inDatabase { db in
            let pages: Int = try Int.fetchOne(db, sql: "PRAGMA page_count") ?? 0
            do {
                let finding: String? = try String.fetchOne(db, sql: "PRAGMA quick_check(1)")
                guard finding != "ok" else { return }
                throw DatabaseError(resultCode: .SQLITE_CORRUPT, message: finding)
            } catch  where isRot(error, of: path) {
                if disk.canAllocate((pages + 8) * 4096, beside: path) { throw error }
            }
        }
        return queue
    }

    private static func open(_ path: String) throws -> DatabaseQueue {
        var configuration = Configuration()
        configuration.prepareDatabase { db in
            try db.execute(sql: "PRAGMA cache_size = -256")
        }
        let queue = try DatabaseQueue(path: path, configuration: configuration)
        do {
            try queue.write { db in
                try db.execute(
                    sql: """
                        CREATE TABLE IF NOT EXISTS note(kind TEXT, name BLOB, value BLOB NOT NULL,
                        PRIMARY KEY(kind, name)) WITHOUT ROWID
                        """)
                // Changes nothing, and fails where the table can't be written as it is defined.
                try db.execute(sql: "INSERT INTO note SELECT kind, name, value FROM note WHERE 0")
            }
        } catch  where StoreError(translating: error) == .diskFull {
            // What is there is read; what is not waits for room.
        }
        return queue
    }

    /// Keeps a note; nil takes it away.
    package func keep(_ kind: NoteKind, _ name: [UInt8], value: [UInt8]?) throws {
        try opened { queue in
            try queue.write { db in
                guard let value else {
                    return try db.run(
                        "DELETE FROM note WHERE kind = ? AND name = ?", .text(kind.rawValue),
                        .bytes(name))
                }
                try db.run(
                    "INSERT OR REPLACE INTO note VALUES(?, ?, ?)", .text(kind.rawValue),
                    .bytes(name), .bytes(value))
            }
        }
    }

    /// Keeps several notes at once.
    package func keep(_ kind: NoteKind, _ notes: [(name: [UInt8], value: [UInt8])]) throws {
        try opened { queue in
            try queue.write { db in
                for (name, value) in notes {
                    try db.run(
                        "INSERT OR REPLACE INTO note VALUES(?, ?, ?)", .text(kind.rawValue),
                        .bytes(name), .bytes(value))
                }
            }
        }
    }

    /// Keeps a note where there is none of that name.
    package func keepFirst(_ kind: NoteKind, _ name: [UInt8], value: [UInt8]) throws {
        try opened { queue in
            try queue.write { db in
                try db.run(
                    "INSERT OR IGNORE INTO note VALUES(?, ?, ?)", .text(kind.rawValue),
                    .bytes(name), .bytes(value))
            }
        }
    }

    /// The notes of a kind, by name.
    package func all(_ kind: NoteKind) throws -> [(name: [UInt8], value: [UInt8])] {
        try opened { queue in
            try queue.read { db in
                guard try db.tableExists("note") else { return [] }
                return try db.rows(
                    "SELECT name, value FROM note WHERE kind = ? ORDER BY name",
                    .text(kind.rawValue)
                ) { ($0.bytes(0), $0.bytes(1)) }
            }
        }
    }

    /// The notes of a kind whose names begin so.
    package func all(
        _ kind: NoteKind, of prefix: [UInt8]
    ) throws -> [(name: [UInt8], value: [UInt8])] {
        try opened { queue in
            try queue.read { db in
                guard try db.tableExists("note") else { return [] }
                return try db.rows(
                    """
                    SELECT name, value FROM note WHERE kind = ?1 AND name >= ?2
                    AND substr(name, 1, ?3) = ?2 ORDER BY name LIMIT ?4
                    """, .text(kind.rawValue), .bytes(prefix), .int(Int64(prefix.count)),
                    .int(Int64(StoreLimits.notesOfOne))
                ) { ($0.bytes(0), $0.bytes(1)) }
            }
        }
    }

    /// The bytes of the file.
    func serialized() throws -> [UInt8] {
        try opened { queue in
            try queue.inDatabase { db in
                var size: sqlite3_int64 = 0
                guard let bytes = sqlite3_serialize(db.sqliteConnection, "main", &size, 0) else {
                    if size == 0 { return [] }
                    throw StoreError.unusable("cannot copy the server's notes")
                }
                defer { sqlite3_free(bytes) }
                return Array(UnsafeBufferPointer(start: bytes, count: Int(size)))
            }
        }
    }

    private func opened<T>(_ body: (DatabaseQueue) throws -> T) throws -> T {
        do {
            return try queue.withLock { queue in
                guard let queue else { throw StoreError.closed }
                return try body(queue)
            }
        } catch { throw StoreError(translating: error) }
    }

    /// Closes the file.
    package func close() {
        queue.withLock { queue in
            // Each note was committed when it was stored.
            try? queue?.close()
            queue = nil
        }
    }
}
