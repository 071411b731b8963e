// SPDX-License-Identifier: Apache-2.0

internal import CStatx
internal import Glibc
internal import MeshBasics
package import MeshStore

/// A file opened for inspection without SQLite.
package protocol RawFile: Sendable {
    var path: String { get }
    var size: Int { get }

    /// Whether `path` still names this file.
    var isAtPath: Bool { get }

    /// Reads `count` bytes. Bytes past the end of the file or in a bad sector read as zeros.
    func read(_ count: Int, at offset: Int) throws(StoreError) -> [UInt8]
}

/// A read-only descriptor.
///
/// Closing any descriptor of a file drops the process's POSIX locks on it, so an instance must not
/// be released while SQLite has the same file open in this process.
final class LocalFile: RawFile {
    let path: String
    private let descriptor: Int32
    private let identity: (device: dev_t, inode: ino_t)

    /// Returns nil if the file does not exist.
    init?(_ path: String) throws(StoreError) {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else {
            if errno == ENOENT || errno == ENOTDIR { return nil }
            throw .system("read", path)
        }
        var opened = stat()
        guard fstat(descriptor, &opened) == 0 else {
            let error = StoreError.system("read", path)
            close(descriptor)
            throw error
        }
        self.path = path
        self.descriptor = descriptor
        identity = (opened.st_dev, opened.st_ino)
    }

    deinit { close(descriptor) }

    var size: Int { max(0, lseek(descriptor, 0, SEEK_END)) }

    var isAtPath: Bool {
        // This runs for every commit, so try `statx`, which can leave the timestamps unread. Once
        // `stat` has read them, recent Linux kernels give the next write a new timestamp, which
        // costs an inode write. `stat` is the fallback, because a sandbox may refuse `statx`.
        if mesh_path_names_inode(path, identity.device, identity.inode) { return true }
        var named = stat()
        return stat(path, &named) == 0 && identity == (named.st_dev, named.st_ino)
    }

    func read(_ count: Int, at offset: Int) throws(StoreError) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: count)
        guard pread(descriptor, &bytes, count, offset) >= 0 || errno == EIO else {
            throw .system("read", path)
        }
        return bytes
    }
}

extension StoreError {
    /// The failure of the last system call.
    static func system(_ verb: String, _ path: String) -> StoreError {
        let error = SystemError(path)
        return error.isOutOfSpace ? .diskFull : .unusable("cannot \(verb) \(error)")
    }
}

extension [UInt8] {
    /// An unsigned big-endian integer, as used throughout SQLite's file format.
    func bigEndian(at offset: Int, width: Int = 4) -> Int {
        self[offset..<offset + width].reduce(0) { $0 << 8 | Int($1) }
    }
}
