// SPDX-License-Identifier: Apache-2.0

internal import GRDB

/// Returns the free pages and the write-ahead log of an index file to the file system.
enum IndexVacuum {
    /// Pages of one step, which a query may have to wait for.
    private static let stepPages = 2048
    /// Free pages that stay for the next changes.
    private static let reserve = 64

    /// Call on each new connection, before the first table is created.
    static func enable(_ db: Database) throws {
        if !db.configuration.readonly, try Int.fetchOne(db, sql: "PRAGMA page_count") == 0 {
            try db.execute(sql: "PRAGMA auto_vacuum = incremental")
        }
    }

    /// - Parameter isIdle: Whether the index is unchanged since the previous step.
    static func step(_ db: Database, isIdle: Bool) throws {
        let free = try Int.fetchOne(db, sql: "PRAGMA freelist_count") ?? 0
        let total = try Int.fetchOne(db, sql: "PRAGMA page_count") ?? 0
        if free > (isIdle ? reserve : max(stepPages, total / 8)) {
            try db.execute(sql: "PRAGMA incremental_vacuum(\(stepPages))")
        }
        if isIdle { try db.checkpoint(.truncate) }
    }
}
