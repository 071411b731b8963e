// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import Glibc
internal import MeshStore

/// The files involved in a rebuild, and the crash-safe order in which they are replaced.
struct DatabaseFiles {
    /// Space for the new database's log and the report.
    private static let rebuildMargin = 4 << 20

    let database: String

    /// The new database while it is incomplete.
    var draft: String { database + "-rebuilding" }
    private var complete: String { database + "-rebuilt" }
    private var request: String { database + "-rebuild-request" }
    private var quarantine: String { DataDirectory.folder(of: database) + "/corrupt.sqlite" }

    /// Whether a database was ever created here. The notes file is created right after it.
    var wasCreated: Bool { size(of: database) > 0 || exists(database + "-notes") }

    var logSize: Int { size(of: database + "-wal") }
    var spaceForRebuild: Int { size(of: database) + logSize + Self.rebuildMargin }
    var hasSpaceForRebuild: Bool { freeSpace >= spaceForRebuild }

    /// Bytes available to this process; `Int.max` if the file system does not say.
    var freeSpace: Int {
        var disk = statvfs()
        guard statvfs(DataDirectory.folder(of: database), &disk) == 0, disk.f_blocks > 0 else {
            return .max
        }
        return Int(clamping: (geteuid() == 0 ? disk.f_bfree : disk.f_bavail) &* disk.f_frsize)
    }

    /// Whether `count` bytes can be allocated, which unlike `freeSpace` respects quotas.
    func canAllocate(_ count: Int) -> Bool {
        let path = database + "-probe"
        let descriptor = open(path, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0o600)
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        unlink(path)
        return posix_fallocate(descriptor, 0, count) == 0
    }

    /// The corruption that the previous process found.
    var requestedRebuild: Corruption? {
        FileManager.default.contents(atPath: request).map {
            (try? JSONDecoder().decode(Corruption.self, from: $0))
                ?? Corruption(cause: "a rebuild was requested")
        }
    }

    func requestRebuild(_ corruption: Corruption) throws {
        try DataDirectory.write(Array(JSONEncoder().encode(corruption)), to: request, mode: 0o600)
    }

    func discardDraft() {
        for suffix in ["", "-wal", "-shm", "-journal", "-ballast"] { unlink(draft + suffix) }
    }

    /// Declares the draft complete. From here on, any start installs it.
    func commitDraft() throws {
        if exists(quarantine) || exists(quarantine + "-wal") {
            for suffix in ["", "-wal"] {
                unlink(quarantine + ".1" + suffix)
                try move(quarantine + suffix, to: quarantine + ".1" + suffix)
            }
        }
        try move(draft, to: complete)
    }

    /// Sets the corrupt files aside and installs a committed draft, if there is one. Idempotent.
    func installCommittedDraft() throws {
        guard exists(complete) else { return }
        unlink(database + "-shm")
        unlink(request)
        for suffix in ["-wal", ""] { try move(database + suffix, to: quarantine + suffix) }
        try move(complete, to: database)
    }

    /// Writes an unlinked file back from its open descriptor.
    func restoreIfRemoved(_ file: RawFile) throws {
        guard !file.isAtPath, !holdsData(file.path) else { return }
        try DataDirectory.write([], to: file.path, mode: 0o600)
        let copy = try FileHandle(forWritingTo: URL(filePath: file.path))
        defer { try? copy.close() }
        let (size, chunk) = (file.size, 1 << 20)
        for offset in stride(from: 0, to: size, by: chunk) {
            try copy.write(contentsOf: file.read(min(chunk, size - offset), at: offset))
        }
        try copy.synchronize()
    }

    func exists(_ path: String) -> Bool { access(path, F_OK) == 0 }

    /// An empty file counts as absent: a new SQLite connection recreates a removed log.
    func holdsData(_ path: String) -> Bool { size(of: path) > 0 }

    private func size(of path: String) -> Int {
        var status = stat()
        return stat(path, &status) == 0 ? status.st_size : 0
    }

    /// Renames a file durably, if it exists.
    private func move(_ source: String, to target: String) throws {
        guard rename(source, target) == 0 || errno == ENOENT else {
            throw StoreError.system("rename", source)
        }
        let folder = DataDirectory.folder(of: target)
        let descriptor = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard descriptor >= 0 else { throw StoreError.system("open", folder) }
        defer { close(descriptor) }
        guard fsync(descriptor) == 0 else { throw StoreError.system("sync", folder) }
    }
}
