// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc
internal import MeshCore
internal import MeshCrypto
package import MeshRules

/// Memory of the machine that outlives a process, and goes with the machine's power.
package protocol MachineMemory: Sendable {
    /// What the last process left; nil if nothing can be read.
    func read() -> StartMark?
    /// Leaves a mark in the place of the last one.
    func write(_ mark: StartMark)
    /// The process ends: the next one may read.
    func leave()
}

/// The folder that a service manager keeps in memory for a service (systemd's `RuntimeDirectory`).
///
/// Whoever could write there could have this server write places twice, so it has to be its own. No
/// second process has it at the same time: two copies of one disk would both go on.
package final class RuntimeFolder: MachineMemory {
    private static let epochByteCount = 8
    private static let sumByteCount = 8
    private static let byteCount = epochByteCount + 16 + sumByteCount

    private let descriptor: Int32

    /// Opens the folder's mark, or makes one.
    ///
    /// - Returns: nil where the folder is not in memory, others could write to it, or another
    ///   process has it.
    package init?(_ path: String) {
        var folder = stat()
        guard lstat(path, &folder) == 0, Self.isOwn(folder, S_IFDIR),
            DataDirectory.fileSystem(of: path) == "tmpfs"
        else { return nil }
        let file = open(path + "/start", O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0o600)
        guard file >= 0 else { return nil }
        var status = stat()
        guard fstat(file, &status) == 0, Self.isOwn(status, S_IFREG),
            flock(file, LOCK_EX | LOCK_NB) == 0
        else {
            close(file)
            return nil
        }
        descriptor = file
    }

    deinit { close(descriptor) }

    private static func isOwn(_ status: stat, _ kind: mode_t) -> Bool {
        status.st_mode & S_IFMT == kind && status.st_uid == geteuid() && status.st_mode & 0o022 == 0
    }

    package func read() -> StartMark? {
        var bytes = [UInt8](repeating: 0, count: Self.byteCount)
        guard pread(descriptor, &bytes, bytes.count, 0) == bytes.count else { return nil }
        var reader = WireReader(bytes)
        guard let epoch = try? reader.take(Self.epochByteCount),
            let position = try? reader.u64(), let written = try? reader.u64()
        else { return nil }
        let mark = StartMark(
            epoch: epoch, position: FeedPosition(column: position), written: written)
        return Self.encoded(mark) == bytes ? mark : nil
    }

    package func write(_ mark: StartMark) {
        let bytes = Self.encoded(mark)
        // An earlier mark would say that a disk is whole that has lost something since.
        if pwrite(descriptor, bytes, bytes.count, 0) != bytes.count { _ = ftruncate(descriptor, 0) }
    }

    package func leave() { _ = flock(descriptor, LOCK_UN) }

    private static func encoded(_ mark: StartMark) -> [UInt8] {
        var writer = WireWriter()
        writer.append(mark.epoch)
        writer.u64(mark.position.column)
        writer.u64(mark.written)
        return writer.bytes + Blake2b.hash(writer.bytes).array.prefix(sumByteCount)
    }
}
