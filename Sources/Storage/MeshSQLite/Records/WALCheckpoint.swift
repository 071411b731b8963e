// SPDX-License-Identifier: Apache-2.0

internal import MeshSQL

/// The ways to copy every commit from the write-ahead log into the database file.
enum WALCheckpoint {
    /// Leaves the log as it is.
    case copy
    /// Starts the log again in the same blocks, so that a sync updates no file metadata.
    case recycle
    /// Gives the log's space back, and with it the old page images.
    case truncate

    /// Fails with `SQLITE_BUSY` if readers outlast the timeout.
    func run(on db: Database, timeoutMilliseconds: Int32 = 0) throws {
        // A checkpoint cannot pass the read mark (log position) that a reader uses, and read-only
        // connections never advance a mark (see `WALIndex`). This read advances one to the latest
        // commit, so that reads that start afterwards do not hold up the copy.
        let version: Int = try db.integer("PRAGMA user_version")
        switch self {
        case .copy: try db.checkpoint(.full, timeoutMilliseconds: timeoutMilliseconds)
        case .truncate: try db.checkpoint(.truncate, timeoutMilliseconds: timeoutMilliseconds)
        case .recycle:
            try db.checkpoint(.restart, timeoutMilliseconds: timeoutMilliseconds)
            // Until the next commit syncs a new log header, a crash would replay the old frames.
            // This empty commit invalidates them now, and spares a client's write that sync.
            try db.execute(sql: "PRAGMA user_version = \(version)")
        }
    }
}
