// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import MeshSQL
package import MeshStore

/// Stores a node's unreplicated key-value state in the table `note` of a separate SQLite file.
package final class SQLiteLocalState: LocalStateStore {
    private let pool: DatabasePool
    /// Why a corrupt file could not be replaced.
    let replacementFailure: StoreError?

    package convenience init(path: String) throws(StoreError) {
        try self.init(path: path, on: LocalDisk())
    }

    init(
        path: String, on disk: any DatabaseDisk, notify: (StorageEvent) -> Void = { _ in }
    ) throws(StoreError) {
        let opened: (pool: DatabasePool, failure: StoreError?)
        do { opened = try LocalStateFile(path: path, disk: disk).open(notify: notify) } catch {
            throw StoreError(translating: error)
        }
        pool = opened.pool
        replacementFailure = opened.failure
    }

    init(readOnly path: String, on disk: any DatabaseDisk) throws {
        pool = try LocalStateFile(path: path, disk: disk).openReadOnly()
        replacementFailure = nil
    }

    package func put(_ kind: LocalStateKind, _ name: [UInt8], value: [UInt8]?) throws {
        guard let value else { return try update(kind, removing: [name], putting: []) }
        try put(kind, [(name, value)])
    }

    package func put(_ kind: LocalStateKind, _ notes: [(name: [UInt8], value: [UInt8])]) throws {
        try update(kind, removing: [], putting: notes)
    }

    package func update(
        _ kind: LocalStateKind, removing names: [[UInt8]],
        putting notes: [(name: [UInt8], value: [UInt8])]
    ) throws {
        try withPool { pool in
            try pool.write { db in
                for name in names {
                    try db.run(
                        "DELETE FROM note WHERE kind = ? AND name = ?", .text(kind.rawValue),
                        .bytes(name))
                }
                for (name, value) in notes {
                    try db.run(
                        "INSERT OR REPLACE INTO note VALUES(?, ?, ?)", .text(kind.rawValue),
                        .bytes(name), .bytes(value))
                }
            }
        }
    }

    package func putIfAbsent(_ kind: LocalStateKind, _ name: [UInt8], value: [UInt8]) throws {
        try withPool { pool in
            try pool.write { db in
                try db.run(
                    "INSERT OR IGNORE INTO note VALUES(?, ?, ?)", .text(kind.rawValue),
                    .bytes(name), .bytes(value))
            }
        }
    }

    package func all(_ kind: LocalStateKind) throws -> [(name: [UInt8], value: [UInt8])] {
        try notes("WHERE kind = ? ORDER BY name", .text(kind.rawValue))
    }

    package func all(
        _ kind: LocalStateKind, of prefix: [UInt8]
    ) throws -> [(name: [UInt8], value: [UInt8])] {
        try notes(
            "WHERE kind = ?1 AND name >= ?2 AND substr(name, 1, ?3) = ?2 ORDER BY name LIMIT ?4",
            .text(kind.rawValue), .bytes(prefix), .int(Int64(prefix.count)),
            .int(Int64(StoreLimits.localRowsPerPrefix)))
    }

    package func all(_ kind: LocalStateKind, named names: [[UInt8]]) throws -> [(
        name: [UInt8], value: [UInt8]
    )] {
        try read { db in
            try names.flatMap { name -> [(name: [UInt8], value: [UInt8])] in
                try db.rows(
                    "SELECT value FROM note WHERE kind = ? AND name = ?", .text(kind.rawValue),
                    .bytes(name)
                ) { (name: name, value: $0.only.bytes) }
            }
        }
    }

    package func page(_ kind: LocalStateKind, from first: [UInt8], limit: Int) throws -> [(
        name: [UInt8], value: [UInt8]
    )] {
        try notes(
            "WHERE kind = ? AND name >= ? ORDER BY name LIMIT ?", .text(kind.rawValue),
            .bytes(first), .int(Int64(limit)))
    }

    func serialized() throws -> [UInt8] {
        try withPool { pool in
            try pool.withWriter { db in
                var size: sqlite3_int64 = 0
                guard let bytes = sqlite3_serialize(db.handle, "main", &size, 0) else {
                    if size == 0 { return [] }
                    throw StoreError.unusable("cannot copy the server's notes")
                }
                defer { sqlite3_free(bytes) }
                return Array(UnsafeBufferPointer(start: bytes, count: Int(size)))
            }
        }
    }

    private func notes(
        _ clauses: String, _ values: SQLValue...
    ) throws -> [(name: [UInt8], value: [UInt8])] {
        let sql: String = "SELECT name, value FROM note \(clauses)"
        return try read { try $0.rows(sql, list: values) { ($0["name"].bytes, $0["value"].bytes) } }
    }

    private func read(
        _ query: (Database) throws -> [(name: [UInt8], value: [UInt8])]
    ) throws -> [(name: [UInt8], value: [UInt8])] {
        try withPool { pool in
            try pool.read { db in
                guard try db.tableExists("note") else { return [] }
                return try query(db)
            }
        }
    }

    private func withPool<T>(_ body: (DatabasePool) throws -> T) throws -> T {
        do { return try body(pool) } catch {
            throw (error as? SQLError) == .closed
                ? StoreError.closed : StoreError(translating: error)
        }
    }

    package func close() { pool.close() }
}
