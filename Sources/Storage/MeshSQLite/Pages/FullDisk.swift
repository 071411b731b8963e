// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import Glibc
internal import MeshBasics
internal import MeshSQL
internal import MeshStore

/// Makes every lack of space an `SQLITE_FULL`. SQLite's Unix layer does that only for `ENOSPC` on a
/// write, so not for a quota, a new file or the index of the write-ahead log.
enum FullDisk {
    static func detecting(_ call: () -> Int32?) -> Int32 {
        errno = 0
        let code: Int32 = call() ?? SQLITE_IOERR
        return code & 0xff == SQLITE_IOERR && SystemError.meansNoSpace(errno) ? SQLITE_FULL : code
    }

    /// Repeats a failed creation, because SQLite's read-only second attempt has replaced `errno`.
    static func preventsCreation(of path: UnsafePointer<CChar>) -> Bool {
        let descriptor: CInt = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        if descriptor < 0 { return SystemError.meansNoSpace(errno) }
        close(descriptor)
        return false
    }

    /// The VFS for a database's writer, if the index of its log must be kept in memory.
    ///
    /// At the limit of a btrfs quota, a write to the mapped `-shm` file raises SIGBUS. `unix-excl`
    /// has no such file, and therefore locks other processes out. `Database.privateWALIndex` asks
    /// for it on any file system.
    ///
    /// - Parameter name: SQLite's own pointer, because the URI parameters follow the path.
    static func exclusiveVFS(for name: UnsafePointer<CChar>) -> UnsafeMutablePointer<sqlite3_vfs>? {
        if sqlite3_uri_boolean(name, Database.privateWALIndex, 0) != 0 {
            return sqlite3_vfs_find("unix-excl")
        }
        let path = String(cString: name)
        var quotas = glob_t()
        defer { globfree(&quotas) }
        guard glob("/sys/fs/btrfs/*/qgroups", 0, nil, &quotas) == 0,
            DataDirectory.fileSystem(of: DataDirectory.folder(of: path)) == "btrfs"
        else { return nil }
        // `WALAudit` would compare later logs with the index that an earlier process has left.
        unlink(path + "-shm")
        return sqlite3_vfs_find("unix-excl")
    }
}
