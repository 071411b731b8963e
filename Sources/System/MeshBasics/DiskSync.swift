// SPDX-License-Identifier: Apache-2.0

#if canImport(Darwin)
    internal import Darwin
#else
    internal import Glibc
#endif

/// Makes files durable, and treats a failed sync as a failure of the disk, whatever its `errno`.
///
/// Linux reports a failed write-back once. It then keeps the lost pages in its cache as if they
/// were written, so a read still returns them and another sync succeeds without them. Only writing
/// the data again helps.
package enum DiskSync {
    /// After a failure, reads of the file return what the disk has.
    package static func file(_ descriptor: Int32, at path: String) throws(SystemError) {
        guard let code: Int32 = failure(of: { fsync(descriptor) }) else { return }
        let error = SystemError(path, code: code)
        evictCache(of: descriptor)
        SyncWatch.report(error)
        throw error
    }

    /// Makes the creation, renaming or removal of a path durable.
    ///
    /// - Parameter sync: replaces `fsync`, so that a test can make it fail.
    package static func folder(of path: String, using sync: ((Int32) -> Int32)? = nil)
        throws(SystemError)
    {
        let folder: String = parent(of: path)
        let descriptor: Int32 = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard descriptor >= 0 else {
            // A write-only folder cannot be opened, so it cannot be synced.
            if errno == EACCES { return }
            throw SystemError(folder)
        }
        defer { close(descriptor) }
        // EINVAL comes from a file system that does not sync folders.
        guard let code: Int32 = failure(of: { sync?(descriptor) ?? fsync(descriptor) }),
            code != EINVAL
        else { return }
        SyncWatch.report(SystemError(path, code: code))
        throw SystemError(folder, code: code)
    }

    /// Drops a file's clean pages from the kernel's cache. It also drops the process's POSIX locks.
    package static func evictCache(ofFileAt path: String) {
        let descriptor: Int32 = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC)
        guard descriptor >= 0 else { return }
        evictCache(of: descriptor)
        close(descriptor)
    }

    package static func parent(of path: String) -> String {
        guard let slash = path.lastIndex(of: "/") else { return "." }
        return slash == path.startIndex ? "/" : String(path[..<slash])
    }

    private static func evictCache(of descriptor: Int32) {
        #if !canImport(Darwin)
            posix_fadvise(descriptor, 0, 0, POSIX_FADV_DONTNEED)
        #endif
    }

    private static func failure(of sync: () -> Int32) -> Int32? {
        while sync() != 0 {
            if errno != EINTR { return errno }
        }
        return nil
    }
}
