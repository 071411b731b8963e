// SPDX-License-Identifier: Apache-2.0

internal import MeshSQL

/// Returns free pages to the file system by an incremental vacuum, in bounded steps.
struct SpaceReclaimer {
    /// One transaction frees at most this many pages, because writes have to wait for it.
    private static let stepPages = 256
    /// An idle server keeps up to this many free pages, as they are not worth a transaction.
    private static let idleReserve = 16
    /// A busy server keeps at least this many free pages, because its next writes reuse them.
    private static let busyReserve = 4096
    /// Moving a page writes four pages to the write-ahead log: the page itself, its parent, a
    /// pointer map and a free list page.
    private static let logBytesPerPage = 4 * PageChecksum.pageByteCount

    let isIdle: Bool

    /// Steps in one round of housekeeping.
    var stepCount: Int { isIdle ? 16 : 4 }

    /// Does one step, which takes at most half of the free disk space for the write-ahead log.
    ///
    /// - Returns: Whether there was anything to do.
    func release(in db: Database, diskSpace: @autoclosure () -> Int) throws -> Bool {
        let free = try db.integer("PRAGMA freelist_count")
        let total = try db.integer("PRAGMA page_count")
        guard free > (isIdle ? Self.idleReserve : max(Self.busyReserve, total / 8)) else {
            return false
        }
        let pages = min(Self.stepPages, diskSpace() / 2 / Self.logBytesPerPage)
        // To SQLite, 0 means all pages.
        guard pages > 0 else { return false }
        try db.execute(sql: "PRAGMA incremental_vacuum(\(pages))")
        return true
    }
}
