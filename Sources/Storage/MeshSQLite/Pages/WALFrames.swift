// SPDX-License-Identifier: Apache-2.0

internal import CSQLite

/// Verifies the frames of the write-ahead log as one connection reads them.
///
/// SQLite verifies their checksums only during recovery. A page that is corrupted in the log would
/// get a valid page checksum at the next checkpoint, so every read verifies its frame first.
///
/// Source: sqlite.org, "Database File Format", §4.1–4.3, which gives the byte offsets used here.
final class WALFrames {
    private static let headerByteCount = 32
    static let frameHeaderByteCount = 24
    static let frameByteCount = frameHeaderByteCount + PageChecksum.pageByteCount

    let monitor: PageMonitor
    var buffer = FrameBuffer()
    private weak var database: PageFile?
    /// The offset of the frame whose header was just written, and whose page comes next.
    private var frameAwaitingPage: Int64?
    /// Offsets of frames that the open transaction has overwritten. They get checksums at commit.
    private var pendingChecksums: Set<Int64> = []

    init(_ monitor: PageMonitor, database: PageFile?) {
        self.monitor = monitor
        self.database = database
    }

    /// Grows the WAL index if the frame at `offset` needs that.
    ///
    /// SQLite grows it only after syncing a commit. A full disk would then fail a transaction that
    /// the next recovery restores.
    func willWrite(at offset: Int64) -> Int32 {
        guard Self.isFrameStart(offset),
            let region = WALIndex.regionNumber(startingAtFrame: Int(offset) / Self.frameByteCount)
        else { return SQLITE_OK }
        return database?.allocateIndexRegion(region) ?? SQLITE_OK
    }

    func didWrite(_ count: Int, at offset: Int64) {
        switch count {
        case Self.frameHeaderByteCount:
            frameAwaitingPage = offset
            pendingChecksums.remove(offset)
        case PageChecksum.pageByteCount:
            let frameStart = offset - Int64(Self.frameHeaderByteCount)
            // A page that is written without a header overwrites an existing frame.
            if frameStart != frameAwaitingPage { pendingChecksums.insert(frameStart) }
            frameAwaitingPage = nil
        default: break
        }
    }

    static func isFrameStart(_ offset: Int64) -> Bool {
        Int(offset) % frameByteCount == headerByteCount
    }

    /// Reads and verifies the page of a frame. A frame's checksum continues the previous checksum
    /// in the file, so the read starts at that previous checksum.
    func readPage(
        _ target: UnsafeMutableRawBufferPointer, at offset: Int64, from file: PageFile
    ) -> Int32 {
        let frameStart: Int64 = offset - Int64(Self.frameHeaderByteCount)
        guard Self.isFrameStart(frameStart), !pendingChecksums.contains(frameStart) else {
            return file.rawRead(target, offset)
        }
        // The previous 8-byte checksum ends the log's header, or precedes the previous page.
        let lookBack: Int = frameStart == Self.headerByteCount ? 8 : 8 + PageChecksum.pageByteCount
        let count: Int = lookBack + Self.frameByteCount
        return withUnsafeTemporaryAllocation(byteCount: count, alignment: 8) { memory in
            let code: Int32 = file.rawRead(memory, frameStart - Int64(lookBack))
            let frame = UnsafeRawBufferPointer(rebasing: memory[lookBack...])
            target.copyMemory(from: Self.page(of: frame))
            let previous = Self.checksum(in: UnsafeRawBufferPointer(memory), at: 0)
            if code != SQLITE_OK { return code }
            let isValid = Self.isIntact(frame, after: previous) && !isStale(frame, at: frameStart)
            if isValid { return SQLITE_OK }
            monitor.noteFailure()
            return SQLITE_CORRUPT
        }
    }

    /// Whether a frame is left from an earlier use of the log, because the disk dropped a write.
    ///
    /// Each reuse changes both words of the salt. One differing word is a harmless bit flip.
    private func isStale(_ frame: UnsafeRawBufferPointer, at offset: Int64) -> Bool {
        guard let index = database?.walIndex, Int(offset) / Self.frameByteCount < index.frameCount,
            let current = index.salt
        else { return false }
        let salt = frame.loadUnaligned(fromByteOffset: 8, as: (UInt32, UInt32).self)
        return salt != (0, 0) && salt.0 != current.0 && salt.1 != current.1
    }

    private static func isIntact(
        _ frame: UnsafeRawBufferPointer, after previous: (UInt32, UInt32)
    ) -> Bool {
        func matches(isBigEndian: Bool) -> Bool {
            var computed: (UInt32, UInt32) = previous
            let checksummedFields = UnsafeRawBufferPointer(rebasing: frame[..<8])
            add(checksummedFields, to: &computed, isBigEndian: isBigEndian)
            add(page(of: frame), to: &computed, isBigEndian: isBigEndian)
            return computed == checksum(in: frame, at: 16)
        }
        let hasPageNumber: Bool = frame.loadUnaligned(as: UInt32.self) != 0
        guard hasPageNumber else { return false }
        // SQLite leaves the salt and the checksum zero while an earlier checksum is pending.
        if frame[8..<frameHeaderByteCount].allSatisfy({ $0 == 0 }) { return true }
        // The words have the byte order of the machine that began the log.
        return matches(isBigEndian: false) || matches(isBigEndian: true)
    }

    private static func page(of frame: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(rebasing: frame[frameHeaderByteCount...])
    }

    private static func checksum(
        in bytes: UnsafeRawBufferPointer, at offset: Int
    ) -> (UInt32, UInt32) {
        let words = bytes.loadUnaligned(fromByteOffset: offset, as: (UInt32, UInt32).self)
        return (UInt32(bigEndian: words.0), UInt32(bigEndian: words.1))
    }

    /// Continues SQLite's log checksum over `bytes`.
    static func add(
        _ bytes: UnsafeRawBufferPointer, to checksum: inout (UInt32, UInt32), isBigEndian: Bool
    ) {
        for offset in stride(from: 0, through: bytes.count - 8, by: 8) {
            let first = bytes.loadUnaligned(fromByteOffset: offset, as: UInt32.self)
            let second = bytes.loadUnaligned(fromByteOffset: offset + 4, as: UInt32.self)
            checksum.0 &+=
                (isBigEndian ? UInt32(bigEndian: first) : UInt32(littleEndian: first)) &+ checksum.1
            checksum.1 &+=
                (isBigEndian ? UInt32(bigEndian: second) : UInt32(littleEndian: second))
                &+ checksum.0
        }
    }
}
