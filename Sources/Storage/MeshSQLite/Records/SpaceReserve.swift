// SPDX-License-Identifier: Apache-2.0

internal import GRDB
internal import MeshStore

/// Keeps the last megabytes of the disk free of application records.
///
/// Removing records takes space first: for the purge list or the erasure, for the write-ahead log
/// and for a checkpoint. Without a reserve, a disk that records have filled would stay full.
struct SpaceReserve {
    static let byteCount = 4 << 20
    /// With more free space than this, no transaction can reach the reserve.
    private static let ampleSpace = 128 << 20
    /// How long the write-ahead log may grow while space is scarce.
    private static let logBytesMax = 1 << 20

    let files: DatabaseFiles

    var isScarce: Bool { files.freeSpace < Self.ampleSpace }
    var isLogTooLong: Bool { files.logSize > Self.logBytesMax }

    /// Whether the disk has space for the pages that a checkpoint adds to the database file.
    func allowsCheckpoint(_ db: Database) throws -> Bool { try growth(db) <= files.freeSpace }

    /// Call before a transaction that stores application records commits.
    ///
    /// New pages are written twice: to the log, and then to the database file.
    func check(_ db: Database) throws {
        if try files.freeSpace < Self.byteCount + 2 * growth(db) { throw StoreError.diskFull }
    }

    private func growth(_ db: Database) throws -> Int {
        let pages = try db.first("PRAGMA page_count") { Int($0.int(0)) } ?? 0
        return max(0, pages * PageSum.pageByteCount - (files.disk.size(of: files.database) ?? 0))
    }
}
