// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import MeshAPI
internal import MeshBasics
internal import Synchronization

/// The disk space that temporary files of one kind share.
final class SpoolSpace: Sendable {
    fileprivate let directory: String
    private let subject: String
    private let bytesMax: Int
    private let reserve: Int
    private let refusal: MeshError
    private let used = Mutex(0)

    /// - Parameter reserve: the bytes of free space that are left to other uses.
    init(directory: String, subject: String, bytesMax: Int, reserve: Int, refusal: MeshError) {
        (self.directory, self.subject, self.refusal) = (directory, subject, refusal)
        (self.bytesMax, self.reserve) = (bytesMax, reserve)
    }

    /// Reserves space. The files may not exceed the space that is still free, so together they take
    /// about half of the available space at most, and leave the rest to the records.
    func claim(_ count: Int) throws(MeshError) {
        var disk = statvfs()
        let free =
            statvfs(directory, &disk) == 0 ? Int(clamping: disk.f_bavail &* disk.f_frsize) : 0
        let isGranted = used.withLock { used in
            guard used + count <= min(bytesMax, free - reserve) else { return false }
            used += count
            return true
        }
        guard isGranted else { throw refusal }
    }

    fileprivate func failure(_ error: any Error) -> MeshError {
        let reason: String = (error as? SystemError)?.cause ?? "\(error)"
        return MeshError(.diskFull, "cannot buffer \(subject) in the data directory: \(reason)")
    }

    func release(_ count: Int) { used.withLock { $0 -= count } }
}

/// An unnamed temporary file, which disappears with this object.
final class SpoolFile: Sendable {
    private let file: SystemFile
    private let space: SpoolSpace
    private let size = Atomic(0)

    init(in space: SpoolSpace) throws(MeshError) {
        var path = Array("\(space.directory)/spool-XXXXXX".utf8CString)
        let descriptor = mkstemp(&path)
        guard descriptor >= 0 else { throw space.failure(SystemError(space.directory)) }
        unlink(path)
        // A reload calls `exec`, which must not inherit the file.
        _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
        (file, self.space) = (SystemFile(owning: descriptor, name: space.directory), space)
    }

    deinit { space.release(size.load(ordering: .relaxed)) }

    func append(_ bytes: [UInt8]) throws(MeshError) {
        try space.claim(bytes.count)
        size.add(bytes.count, ordering: .relaxed)
        do { try file.write(bytes) } catch { throw space.failure(error) }
    }

    /// Empty at the end of the file.
    func read(at offset: Int, count: Int) throws(MeshError) -> [UInt8] {
        do { return try file.read(upTo: count, at: offset) } catch { throw space.failure(error) }
    }
}
