// SPDX-License-Identifier: Apache-2.0

internal import CStatx
internal import Glibc
internal import MeshStore

/// Tells a copy of a data directory from the original, whatever its owner and permissions.
///
/// It reads the birth time of a symbolic link, because `cp -a` recreates a link even where it
/// overwrites the files in place.
struct DirectoryOrigin {
    let directory: DataDirectory

    private var link: String { directory.path + "/origin" }

    var wasUsed: Bool { access(link, F_OK) == 0 || access(directory.database, F_OK) == 0 }

    /// Creates the link if needed, and returns a string that identifies this copy of the directory.
    /// Returns nil if the file system lacks symbolic links or birth times.
    func establish() -> String? {
        var status: stat = stat()
        if lstat(link, &status) != 0 || status.st_mode & S_IFMT != S_IFLNK {
            unlink(link)
            guard symlink("certificate", link) == 0 else { return nil }
        }
        var records: stat = stat()
        let birth: UInt64 = mesh_birth_nanoseconds(link)
        guard birth != 0, stat(directory.database, &records) == 0, stat(link, &status) == 0 else {
            return nil
        }
        return "\(records.st_ino) \(birth) \(status.st_mtim.tv_sec) \(status.st_mtim.tv_nsec)"
    }
}
