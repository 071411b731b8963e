// SPDX-License-Identifier: Apache-2.0

internal import CSQLite

/// Coalesces a transaction's writes to the write-ahead log, of which SQLite makes two per frame.
///
/// The frame that ends a transaction empties the buffer, so nothing waits here when SQLite syncs or
/// publishes a commit. A failed write stays in the buffer, because the transaction may continue.
struct FrameBuffer {
    typealias Output = (UnsafeRawBufferPointer, Int64) -> Int32

    /// SQLite's Unix layer accepts less than 128 KiB in one write.
    private static let byteCountMax: Int = 16 * WALFrames.frameByteCount

    private var bytes: [UInt8] = []
    private var start: Int64 = 0
    /// The end of what this connection has written. Frames past it are not coalesced, because Linux
    /// caches a long append in large folios, and a later small commit would dirty a whole one.
    private var writtenEnd: Int64 = 0
    /// Whether the last frame ends its transaction. SQLite may still rewrite headers after it.
    private var isCommitting: Bool = false

    private var end: Int64 { start + Int64(bytes.count) }

    mutating func write(
        _ source: UnsafeRawBufferPointer, at offset: Int64, to output: Output
    ) -> Int32 {
        let awaitsPage: Bool = !bytes.count.isMultiple(of: WALFrames.frameByteCount)
        if awaitsPage, offset == end, source.count == PageChecksum.pageByteCount {
            bytes.append(contentsOf: source)
            let isDue: Bool = isCommitting || end > writtenEnd || bytes.count >= Self.byteCountMax
            return isDue ? flush(to: output) : SQLITE_OK
        }
        let beginsFrame: Bool =
            !isCommitting && source.count == WALFrames.frameHeaderByteCount
            && WALFrames.isFrameStart(offset)
        if !beginsFrame || awaitsPage || offset != end {
            let code: Int32 = flush(to: output)
            if code != SQLITE_OK { return code }
        }
        guard beginsFrame else { return output(source, offset) }
        if bytes.isEmpty { start = offset }
        bytes.append(contentsOf: source)
        // Bytes 4 to 7 of a frame's header are nonzero only in a commit frame.
        isCommitting = source.loadUnaligned(fromByteOffset: 4, as: UInt32.self) != 0
        return SQLITE_OK
    }

    /// Call before those bytes of the file are read, synced or cut off.
    mutating func flush(_ range: Range<Int64> = 0..<Int64.max, to output: Output) -> Int32 {
        guard range.overlaps(start..<end) else { return SQLITE_OK }
        let code: Int32 = bytes.withUnsafeBytes { output($0, start) }
        if code == SQLITE_OK {
            writtenEnd = max(writtenEnd, end)
            bytes.removeAll(keepingCapacity: true)
        }
        return code
    }

    mutating func noteTruncation(to size: Int64) { writtenEnd = min(writtenEnd, size) }

    /// Drops the frames of a rolled-back transaction. Another connection may reuse their offsets.
    mutating func endTransaction() {
        bytes.removeAll(keepingCapacity: true)
        isCommitting = false
    }
}
