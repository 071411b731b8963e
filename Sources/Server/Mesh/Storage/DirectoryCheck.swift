// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc
internal import MeshBasics
internal import MeshCrypto
package import MeshStore

/// Finds what would keep a node from opening its files. It runs beside a live server.
package enum DirectoryCheck {
    /// Checks a joined data directory.
    ///
    /// - Parameter readsKeys: false if only the service manager can supply the node's keys.
    package static func check(
        _ configuration: MeshConfiguration, backend: some StorageBackend, readsKeys: Bool
    ) throws {
        try Sodium.start()
        let directory = configuration.directory
        try backend.checkSchema(in: directory)
        if readsKeys { _ = try directory.identity() }
        try configuration.checkDirectory()
        _ = try directory.encryption()
        try requireWritable(directory.path, setting: "data")
        let files: [String] = ["", "-wal", "-shm", "-notes"].map { directory.database + $0 }
        for file in files + [directory.path + "/lock"]
        where access(file, R_OK | W_OK) != 0 && errno != ENOENT {
            throw StoreError.unusable("data: \(file): \(String(cString: strerror(errno)))")
        }
    }

    /// Requires a directory that is writable or can be created.
    package static func requireWritable(_ path: String, setting: String) throws {
        var existing: String = path
        while let code = writeError(in: existing) {
            let parent: String = DataDirectory.folder(of: existing)
            guard code == ENOENT, parent != existing else {
                throw StoreError.unusable(
                    "\(setting): cannot write to \(existing): \(String(cString: strerror(code)))")
            }
            existing = parent
        }
    }

    /// Returns the `errno` of a trial write, because permissions say little about the root user. A
    /// full disk is no error here, because a server can start on one.
    private static func writeError(in directory: String) -> CInt? {
        var name: [CChar] = Array((directory + "/.check-XXXXXX").utf8CString)
        guard mkdtemp(&name) != nil else {
            let code: CInt = errno
            if code == ENOENT, access(directory, F_OK) == 0 { return EPERM }
            return SystemError.meansNoSpace(code) ? nil : code
        }
        rmdir(name)
        return nil
    }
}
