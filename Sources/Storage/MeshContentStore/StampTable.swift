// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc
internal import MeshCore
internal import MeshIdentity
internal import Synchronization

/// Remembers the stamp that each file had when it was known to be intact, so that it is hashed
/// whole again only if the stamp moves. Any thread may use the table.
///
/// Entries are keyed by inode, so the trees that share a file also share what is known about it. A
/// lost or corrupt entry matches no file, and only costs hashing.
package final class StampTable: Sendable {
    private struct Entry {
        var stamp: UInt64
        /// The start of the file's hash, without which two swapped folders would pass as intact.
        let content: UInt64
    }

    /// Checks each read, whatever the stamp says.
    let chunks: VerifiedChunks = VerifiedChunks()
    private let path: String
    private let entries: Mutex<[UInt64: Entry]>
    private let hasChanged: Atomic<Bool> = Atomic(false)

    init(path: String) {
        var reader = WireReader(Array(FileManager.default.contents(atPath: path) ?? Data()))
        var saved: [UInt64: Entry] = [:]
        while let inode = try? reader.u64(), let stamp = try? reader.u64(),
            let content = try? reader.u64()
        {
            saved[inode] = Entry(stamp: stamp, content: content)
        }
        self.path = path
        entries = Mutex(saved)
    }

    /// - Parameter content: the file's entry in `Layout.fileHashes`.
    func vouches(for stamp: FileStamp?, content: Digest) -> Bool {
        guard let stamp, let entry = entries.withLock({ $0[stamp.inode] }) else { return false }
        return entry.stamp == stamp.checksum && entry.content == Self.prefix(of: content)
    }

    /// Ignores a stamp that the next write might not move.
    func record(_ stamp: FileStamp?, content: Digest) {
        guard let stamp, !stamp.isRecent else { return }
        set(Entry(stamp: stamp.checksum, content: Self.prefix(of: content)), for: stamp.inode)
    }

    /// Makes the next user of a file hash it, in every tree that shares it.
    func forget(fileAt path: String) {
        if let stamp = FileStamp(fileAt: path) { set(nil, for: stamp.inode) }
    }

    /// Links, unlinks, renames or changes the mode of a file, and keeps its entry valid. A write
    /// before that has moved the stamp, and one meanwhile moves the modification time.
    ///
    /// - Parameter change: the system call.
    /// - Returns: whether the call succeeded.
    @discardableResult
    func renew(fileAt path: String, after change: () -> CInt) -> Bool {
        let descriptor: CInt = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)
        defer { if descriptor >= 0 { close(descriptor) } }
        let before = FileStamp(descriptor: descriptor)
        guard change() == 0 else { return false }
        var status = stat()
        guard let before, fstat(descriptor, &status) == 0,
            var entry = entries.withLock({ $0[before.inode] })
        else { return true }
        let after = FileStamp(status)
        let isIntact: Bool = entry.stamp == before.checksum && after.isUnwritten(since: before)
        entry.stamp = after.checksum
        set(isIntact && status.st_nlink > 0 ? entry : nil, for: before.inode)
        return true
    }

    /// Empties an overgrown table. Files that another program deletes leave their entries behind.
    func clear(ifAbove limit: Int) {
        entries.withLock { if $0.count > limit { $0 = [:] } }
    }

    func save() throws {
        guard hasChanged.exchange(false, ordering: .relaxed) else { return }
        var writer = WireWriter()
        for (inode, entry) in entries.withLock({ $0 }) {
            writer.u64(inode)
            writer.u64(entry.stamp)
            writer.u64(entry.content)
        }
        do { try DataDirectory.write(writer.bytes, to: path, mode: 0o600) } catch {
            // The old file may vouch for a file that has since been found damaged.
            unlink(path)
            throw error
        }
    }

    private func set(_ entry: Entry?, for inode: UInt64) {
        entries.withLock { $0[inode] = entry }
        hasChanged.store(true, ordering: .relaxed)
    }

    private static func prefix(of content: Digest) -> UInt64 {
        content.bytes.withUnsafeBytes { $0.loadUnaligned(as: UInt64.self) }
    }
}
