// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import MeshCore
internal import MeshCrypto
package import MeshRules

/// Keeps a `WriteWatermark` in memory that outlives a process but not a reboot.
///
/// The watermark says how far the last process wrote. If the database matches it, no write was
/// lost, and the next process can append to the same logs.
package protocol WatermarkStore: Sendable {
    /// The last process's watermark; nil if it is absent or unreadable.
    func read() -> WriteWatermark?
    func write(_ watermark: WriteWatermark)
    /// Releases the watermark to the next process.
    func unlock()
}

/// Keeps the watermark in a tmpfs directory, such as systemd's `RuntimeDirectory`.
///
/// A forged one could make this server reuse sequence numbers, so no other user may write there.
/// The file is locked, or two processes on copies of one disk would both continue the same logs.
package final class WatermarkFile: WatermarkStore {
    private static let epochByteCount = 8
    private static let checksumByteCount = 8
    private static let byteCount = epochByteCount + 16 + checksumByteCount

    private let descriptor: Int32

    /// - Returns: nil if the directory is not on tmpfs, is writable by others, or is in use.
    package init?(_ path: String) {
        var folder = stat()
        guard lstat(path, &folder) == 0, Self.isPrivate(folder, S_IFDIR),
            DataDirectory.fileSystem(of: path) == "tmpfs"
        else { return nil }
        let file = open(path + "/start", O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0o600)
        guard file >= 0 else { return nil }
        var status = stat()
        guard fstat(file, &status) == 0, Self.isPrivate(status, S_IFREG),
            flock(file, LOCK_EX | LOCK_NB) == 0
        else {
            close(file)
            return nil
        }
        descriptor = file
    }

    deinit { close(descriptor) }

    private static func isPrivate(_ status: stat, _ kind: mode_t) -> Bool {
        status.st_mode & S_IFMT == kind && status.st_uid == geteuid() && status.st_mode & 0o022 == 0
    }

    package func read() -> WriteWatermark? {
        var bytes = [UInt8](repeating: 0, count: Self.byteCount)
        guard pread(descriptor, &bytes, bytes.count, 0) == bytes.count else { return nil }
        var reader = WireReader(bytes)
        guard let epoch = try? reader.take(Self.epochByteCount),
            let position = try? reader.u64(), let written = try? reader.u64()
        else { return nil }
        let watermark = WriteWatermark(
            epoch: epoch, position: FeedPosition(column: position), recordsWritten: written)
        return Self.encoded(watermark) == bytes ? watermark : nil
    }

    package func write(_ watermark: WriteWatermark) {
        let bytes = Self.encoded(watermark)
        // A stale watermark would match a database that has lost its latest writes.
        if pwrite(descriptor, bytes, bytes.count, 0) != bytes.count { _ = ftruncate(descriptor, 0) }
    }

    package func unlock() { _ = flock(descriptor, LOCK_UN) }

    private static func encoded(_ watermark: WriteWatermark) -> [UInt8] {
        var writer = WireWriter()
        writer.append(watermark.epoch)
        writer.u64(watermark.position.column)
        writer.u64(watermark.recordsWritten)
        return writer.bytes + Blake2b.hash(writer.bytes).array.prefix(checksumByteCount)
    }
}
