// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import MeshQuery
internal import MeshRules
internal import MeshSQL
internal import MeshStore

/// The index database as it was found on opening.
struct IndexFile {
    /// The file has another format, or the store cannot continue from its position.
    struct Outdated: Error {
        /// The namespaces that the file had indexed, if they are known.
        var namespaces: [String] = []
    }

    /// The layout of the tables and the version of ICU. A file with another value is rebuilt.
    private static var format: Int32 { 3 << 24 | Collation.libraryVersion }

    /// The catalogue of indexed namespaces. `whole` is 1 once the backfill is complete.
    private static let schema: String = """
        CREATE TABLE IF NOT EXISTS namespace(number INTEGER PRIMARY KEY AUTOINCREMENT,
            name TEXT NOT NULL UNIQUE, definition BLOB NOT NULL, audience TEXT NOT NULL,
            whole INTEGER NOT NULL);
        """

    let database: DatabasePool
    let position: FeedPosition
    let indexes: [(namespace: String, tables: IndexTables)]
    /// The namespaces of the outdated file that this one replaces.
    var discarded: [String] = []

    /// Opens the database, and replaces it with an empty one if it is corrupt or outdated.
    static func open(at path: String?, of store: any IndexSource) throws -> IndexFile {
        do { return try load(path, store) } catch {
            guard let path, !isOutage(error), StoreError(error) != .diskFull else { throw error }
            delete(at: path)
            var file: IndexFile = try load(path, store)
            file.discarded = (error as? Outdated)?.namespaces ?? []
            return file
        }
    }

    static func delete(at path: String) {
        for suffix in ["", "-wal", "-shm"] { unlink(path + suffix) }
    }

    /// Creates empty tables, and lists them in the catalogue as incomplete.
    static func add(
        _ name: String, _ definition: IndexDefinition, audience: String, in db: Database
    ) throws -> IndexTables {
        try db.run(
            "INSERT INTO namespace VALUES(NULL, ?, ?, ?, 0)", .text(name),
            .bytes(definition.encoded), .text(audience))
        let tables = IndexTables(number: db.lastInsertedRowID, definition, audience: audience)
        try tables.create(db)
        return tables
    }

    static func drop(_ whereClause: String, _ values: [SQLValue] = [], in db: Database) throws {
        for (_, tables) in try catalogue(whereClause, values, in: db) { try tables.drop(db) }
        try db.run("DELETE FROM namespace \(whereClause)", list: values)
    }

    private static func load(_ path: String?, _ store: any IndexSource) throws -> IndexFile {
        let options = Database.Options { db in
            Collation.install(in: db.handle)
            try IndexVacuum.enable(db)
            // The feed repeats the commits that a power failure loses.
            try db.execute(sql: "PRAGMA synchronous = NORMAL; PRAGMA secure_delete = ON")
            let kibibytes: Int = db.options.isReadOnly ? 4096 : 8192
            try db.execute(sql: "PRAGMA cache_size = -\(kibibytes); PRAGMA temp_store = MEMORY")
            try SQLFunctions.install(in: db)
        }
        let database: DatabasePool = try connect(to: path, options)
        // With a reader, closing leaves the log's files, which a full disk could not create again.
        try database.withReader { _ in }
        return try database.write { db in
            if try db.integer("PRAGMA user_version") != format {
                guard try !db.tableExists("namespace") else { throw try outdated(db) }
                try db.execute(sql: schema + "PRAGMA user_version = \(format)")
                // A new file contains no erased records, so mark all erasures as applied.
                try IndexScrub.save(try store.erasureMarks(), in: db)
            }
            guard let position = try IndexCheckpoint.resume(in: db, from: store) else {
                throw try outdated(db)
            }
            // Drop the tables that were still being filled when the process ended.
            try drop("WHERE whole = 0", in: db)
            return IndexFile(
                database: database, position: position,
                indexes: try catalogue("WHERE whole = 1", [], in: db))
        }
    }

    private static func connect(to path: String?, _ options: Database.Options) throws
        -> DatabasePool
    {
        guard let path else { return try DatabasePool(path: Database.inMemory, options: options) }
        do {
            return try DatabasePool(path: path, readerCount: QuerySlots.count, options: options)
        } catch  where StoreError(error) == .diskFull {
            // SQLite truncates the `-shm` file on opening, and another writer can take that space.
            let uri: String = Database.uri(of: path, setting: Database.privateWALIndex)
            return try DatabasePool(path: uri, readerCount: QuerySlots.count, options: options)
        }
    }

    private static func outdated(_ db: Database) throws -> Outdated {
        Outdated(namespaces: try db.rows("SELECT name FROM namespace") { row in row["name"].text })
    }

    private static func catalogue(_ whereClause: String, _ values: [SQLValue], in db: Database)
        throws -> [(namespace: String, tables: IndexTables)]
    {
        let sql: String = "SELECT name, number, definition, audience FROM namespace \(whereClause)"
        return try db.rows(sql, list: values) { row in
            let definition = try IndexDefinition(decoding: row["definition"].bytes)
            let tables = IndexTables(
                number: row["number"].int, definition, audience: row["audience"].text)
            return (row["name"].text, tables)
        }
    }
}
