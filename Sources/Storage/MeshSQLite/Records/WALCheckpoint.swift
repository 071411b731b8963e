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
        // This read moves a read mark to the latest commit, which readers may not do (see
        // `WALIndex`). Reads that start afterwards do not hold up the copy.
        let version: Int = try db.integer("PRAGMA user_version")
        switch self {
        case .copy: try db.checkpoint(.full, timeoutMilliseconds: timeoutMilliseconds)
        case .truncate: try db.checkpoint(.truncate, timeoutMilliseconds: timeoutMilliseconds)
        case .recycle:
            try db.checkpoint(.restart, timeoutMilliseconds: timeoutMilliseconds)
            // The next commit syncs a new header, and until then a crash would replay the old
            // frames. An empty commit retires them now, and spares a client that sync.
            try db.execute(sql: "PRAGMA user_version = \(version)")
        }
    }
}
