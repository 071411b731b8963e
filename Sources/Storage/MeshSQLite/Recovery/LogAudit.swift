// SPDX-License-Identifier: Apache-2.0

/// Tells a corrupt write-ahead log from one whose last transaction was interrupted.
///
/// SQLite treats both alike and silently discards everything from the first bad frame on.
struct LogAudit {
    /// The frames of transactions that may have been acknowledged.
    private(set) var frames: ArraySlice<WriteAheadLog.Frame> = []
    /// Whether SQLite would discard a transaction that was durable.
    private(set) var isCorrupt = false
    /// Whether whole transactions may have vanished without a trace.
    private(set) var isTruncated = false

    init(_ log: WriteAheadLog?, of files: DatabaseFiles) throws {
        let index = try files.disk.open(files.database + "-shm")?.read(48, at: 0)
        // The WAL index counts a frame only after it was synced ("WAL-mode File Format", 2.1).
        let synced = Int(
            index?.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: 16, as: UInt32.self) } ?? 0)
        let isMarked = files.disk.exists(files.logMarker)
        guard let log else {
            // SQLite removes the index before the log.
            isTruncated = synced > 0 || isMarked
            isCorrupt = isTruncated
            return
        }
        if isMarked, !log.isHeaderIntact, log.frames.isEmpty {
            (isCorrupt, isTruncated) = (true, true)
            return
        }
        let committed = log.committed
        var accepted = 0
        for (position, frame) in committed.enumerated() {
            guard log.isHeaderIntact, frame.index == position, try log.isIntact(frame) else {
                break
            }
            if frame.commitSize > 0 { accepted = position + 1 }
        }
        let durable = index?[32..<40] == log.salt[...] ? synced : 0
        // A transaction starts after the previous one was synced, so only the last can be torn.
        isCorrupt = durable > accepted || committed[accepted...].count { $0.commitSize > 0 } > 1
        if !isCorrupt { isCorrupt = try Self.hasFlippedBit(committed[accepted...], in: log) }
        guard isCorrupt else {
            frames = committed[..<accepted]
            return
        }
        let end = max(durable, committed.last.map { $0.index + 1 } ?? 0)
        frames = log.frames.prefix { $0.index < end }
        // A write spans several frames, so one missing frame leaves evidence in the others.
        isTruncated = end - frames.count > 1
    }

    /// Whether the last transaction was written completely and has lost one bit since.
    private static func hasFlippedBit(
        _ frames: ArraySlice<WriteAheadLog.Frame>, in log: WriteAheadLog
    ) throws -> Bool {
        guard frames.last?.index == frames.endIndex - 1 else { return false }
        let bad = try frames.filter { try !log.isIntact($0) }
        return try bad.count == 1 && log.hasSingleBitError(bad[0])
    }
}
