// SPDX-License-Identifier: Apache-2.0

internal import MeshSQL
internal import MeshStore

/// Keeps the last megabytes of the disk free of application records.
///
/// Removing records takes space first: for the record that orders the removal, for the write-ahead
/// log and for a checkpoint. Without a reserve, a disk that records have filled would stay full.
struct SpaceReserve {
    static let byteCount = 4 << 20
    /// With more free space than this, no transaction can reach the reserve.
    private static let scarcityThreshold = 128 << 20
    /// How large the write-ahead log (WAL) may grow while space is scarce.
    private static let walBytesMax = 1 << 20

    /// With this much free space, the writer measures again only after `uncheckedBytes`.
    private static let plentifulSpace = 1 << 30
    private static let uncheckedBytes = 4 << 20
    /// What a transaction is assumed to write besides its records.
    private static let transactionBytes = 64 << 10

    let files: DatabaseFiles
    private var bytesUntilCheck: Int = 0

    init(files: DatabaseFiles) { self.files = files }

    /// Like `isScarce`, but mostly without a system call. Call it once before each transaction.
    mutating func isScarceForTransaction() -> Bool {
        bytesUntilCheck -= Self.transactionBytes
        if bytesUntilCheck > 0 { return false }
        let free: Int = files.freeSpace
        bytesUntilCheck = free >= Self.plentifulSpace ? Self.uncheckedBytes : 0
        return free < Self.scarcityThreshold
    }

    mutating func didWrite(_ byteCount: Int) { bytesUntilCheck -= byteCount }

    /// Makes the next transaction measure the free space, because other programs fill the disk too.
    mutating func invalidate() { bytesUntilCheck = 0 }

    var isScarce: Bool { files.freeSpace < Self.scarcityThreshold }
    var isWALTooLong: Bool { files.walSize > Self.walBytesMax }

    /// The free space needed to drop or build an index, in the WAL and in the database file.
    ///
    /// A failed attempt leaves the WAL filling the disk. If the database file has to grow, no
    /// checkpoint can then shorten the WAL. So do not start a change with less space than this.
    var spaceForSchemaChange: Int { min(2 * files.spaceForRebuild, Self.plentifulSpace) }
    var allowsSchemaChange: Bool { files.freeSpace >= spaceForSchemaChange }

    /// Whether the disk has space for the pages that a checkpoint adds to the database file.
    func allowsCheckpoint(_ db: Database) throws -> Bool { try growth(db) <= files.freeSpace }

    /// Call before a transaction that stores application records commits.
    ///
    /// New pages are written twice: to the WAL, and then to the database file.
    func check(_ db: Database) throws {
        if try files.freeSpace < Self.byteCount + 2 * growth(db) { throw StoreError.diskFull }
    }

    private func growth(_ db: Database) throws -> Int {
        let pages = try db.integer("PRAGMA page_count")
        return max(
            0, pages * PageChecksum.pageByteCount - (files.disk.size(of: files.database) ?? 0))
    }
}
