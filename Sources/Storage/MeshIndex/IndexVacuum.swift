// SPDX-License-Identifier: Apache-2.0

internal import MeshSQL

/// Returns the free pages and the write-ahead log of an index file to the file system.
struct IndexVacuum {
    /// The pages freed in one step, which bounds how long a query may have to wait.
    private static let stepPages = 2048
    /// The number of free pages that are kept for future writes.
    private static let reserve = 64
    /// Truncating the log costs three syncs, so it waits for a burst of this many changed rows
    /// between two steps, or for `idleStepsMax` steps without a change.
    private static let burstRows = 500
    private static let idleStepsMax = 600

    private var changesSeen = 0
    private var idleSteps = 0
    private var isTruncationDue = false

    /// Call on each new connection, before the first table is created.
    static func enable(_ db: Database) throws {
        if db.options.isReadOnly { return }
        try db.execute(sql: "PRAGMA journal_size_limit = \(8 << 20)")
        if try db.integer("PRAGMA page_count") == 0 {
            try db.execute(sql: "PRAGMA auto_vacuum = incremental")
        }
    }

    mutating func step(_ db: Database) throws {
        let changes: Int = db.totalChangesCount - exchange(&changesSeen, with: db.totalChangesCount)
        let isIdle: Bool = changes == 0
        idleSteps = isIdle ? idleSteps + 1 : 0
        if changes >= Self.burstRows || idleSteps >= Self.idleStepsMax { isTruncationDue = true }
        let free: Int = try db.integer("PRAGMA freelist_count")
        if free > Self.reserve,
            try isIdle || free > max(Self.stepPages, db.integer("PRAGMA page_count") / 8)
        {
            try db.execute(sql: "PRAGMA incremental_vacuum(\(Self.stepPages))")
            isTruncationDue = true
        }
        guard isIdle, isTruncationDue else { return }
        try db.checkpoint(.truncate)
        (isTruncationDue, idleSteps) = (false, 0)
    }
}
