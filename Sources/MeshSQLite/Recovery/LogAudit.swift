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

    init(_ log: WriteAheadLog?, ofDatabase path: String) throws {
        let index = try RawFile(path + "-shm")?.read(48, at: 0)
        // The WAL index counts a frame only after it was synced ("WAL-mode File Format", 2.1).
        let synced = Int(
            index?.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: 16, as: UInt32.self) } ?? 0)
        guard let log else {
            // SQLite removes the index before the log.
            (isCorrupt, isTruncated) = (synced > 0, synced > 0)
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
        guard isCorrupt else {
            frames = committed[..<accepted]
            return
        }
        let end = max(durable, committed.last.map { $0.index + 1 } ?? 0)
        frames = log.frames.prefix { $0.index < end }
        // A write spans several frames, so one missing frame leaves evidence in the others.
        isTruncated = end - frames.count > 1
    }
}
