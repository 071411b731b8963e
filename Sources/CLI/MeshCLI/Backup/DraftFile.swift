// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import MeshBasics
import MeshIdentity
import MeshSetup

/// A new version of a file, which takes its place atomically or leaves no trace.
final class DraftFile {
    /// `O_TMPFILE`, which Glibc hides behind `_GNU_SOURCE`.
    private static let unnamed: CInt = 0o20_000_000 | O_DIRECTORY
    /// Flushing in steps keeps a server's syncs from waiting behind the whole file.
    private static let syncInterval = 8 << 20

    private let path: String
    private let temporary: String
    private let file: SystemFile
    private var isNamed = false
    private var unsynced = 0

    /// Renaming over a device or pipe would remove it.
    static func canReplace(_ path: String) -> Bool {
        descriptor(at: path) == nil && isRegularOrAbsent(path)
    }

    static func isRegularOrAbsent(_ path: String) -> Bool {
        var status = stat()
        return stat(path, &status) != 0 || status.st_mode & S_IFMT == S_IFREG
    }

    /// Opens what cannot be replaced. Reopening a descriptor would lose its offset and `>>`.
    static func stream(at path: String) throws -> SystemFile {
        guard let inherited = descriptor(at: path) else { return try SystemFile(path, for: .write) }
        // This program's own are sockets, have no type or have `FD_CLOEXEC`; 2 carries messages.
        var status = stat()
        guard inherited != STDERR_FILENO, fcntl(inherited, F_GETFD) == 0,
            fstat(inherited, &status) == 0,
            inherited == STDOUT_FILENO || ![0, S_IFSOCK].contains(status.st_mode & S_IFMT)
        else {
            throw Failure("\(path) is not open for this output; name a file, or /dev/stdout")
        }
        let copy: CInt = fcntl(inherited, F_DUPFD_CLOEXEC, 0)
        guard copy >= 0 else { throw Failure.system("write", path) }
        return SystemFile(owning: copy, name: path)
    }

    private static func descriptor(at path: String) -> CInt? {
        let folder: String? = ["/dev/fd/", "/proc/self/fd/"].first { path.hasPrefix($0) }
        if let folder { return CInt(path.dropFirst(folder.count)) }
        return ["/dev/stdout": STDOUT_FILENO, "/dev/stderr": STDERR_FILENO][path]
    }

    /// Stores what `produce` writes. A regular file keeps its old content unless all goes well.
    static func save(
        to path: String, mode: mode_t = 0o600,
        _ produce: (_ write: ([UInt8]) throws -> Void) async throws -> Void
    ) async throws {
        guard canReplace(path) else {
            let device = try stream(at: path)
            try await produce { try device.write($0) }
            return try device.synchronizeUnlessPipe()
        }
        let draft = try DraftFile(replacing: path, mode: mode)
        try await produce(draft.write)
        try draft.commit()
    }

    /// Requires consent to `risks`, and to losing a secret that `successor` does not supersede.
    init(
        replacing target: String, mode: mode_t = 0o600, with successor: Secret? = nil,
        risks: [String] = []
    ) throws {
        path = URL(filePath: target).resolvingSymlinksInPath().path
        try Consent.require(Self.risks(ofReplacing: target, with: successor) + risks)
        temporary = "\(path).\(getpid()).partial"
        // Prefer an unnamed file, which the kernel removes even if this process is killed.
        var descriptor: CInt = -1
        if access("/proc/self/fd", F_OK) == 0 {
            descriptor = open(DataDirectory.folder(of: path), Self.unnamed | O_RDWR, mode)
        }
        if descriptor < 0 {
            descriptor = open(temporary, O_RDWR | O_CREAT | O_EXCL, mode)
            isNamed = descriptor >= 0
        }
        guard descriptor >= 0 else { throw Failure.system("write", target) }
        file = SystemFile(owning: descriptor, name: target)
    }

    /// Every output file that the operator names passes this check. Even consent does not replace
    /// a file of a running server.
    static func risks(ofReplacing path: String, with successor: Secret? = nil) throws -> [String] {
        guard access(path, F_OK) == 0 else { return [] }
        let old: Secret? = Secret.find(at: path)
        if old != nil, old == successor { return [] }
        let resolved: String = URL(filePath: path).resolvingSymlinksInPath().path
        guard !ServerClaim.exists(on: DataDirectory.folder(of: resolved)) else {
            throw Failure("\(path) belongs to a running server; choose another name")
        }
        return old.map { ["\(path) holds \($0), which will be lost"] } ?? []
    }

    deinit { if isNamed { unlink(temporary) } }

    func write(_ bytes: [UInt8]) throws {
        try file.write(bytes)
        unsynced += bytes.count
        if unsynced >= Self.syncInterval { try flush() }
    }

    /// Rewinds the draft for verification. Reads then come from the disk, not the page cache.
    func reopen() throws -> SystemFile {
        try flush()
        try file.rewind()
        return file
    }

    func commit() throws {
        if unsynced > 0 { try flush() }
        if !isNamed {
            let source = "/proc/self/fd/\(file.descriptor)"
            guard linkat(AT_FDCWD, source, AT_FDCWD, temporary, AT_SYMLINK_FOLLOW) == 0 else {
                throw Failure.system("create", temporary)
            }
            isNamed = true
        }
        guard rename(temporary, path) == 0 else { throw Failure.system("replace", path) }
        isNamed = false
        try SystemFile.synchronize(directory: DataDirectory.folder(of: path))
    }

    /// Syncs the file, and evicts it from the page cache to leave room for the server's data.
    private func flush() throws {
        try file.synchronize()
        posix_fadvise(file.descriptor, 0, 0, POSIX_FADV_DONTNEED)
        unsynced = 0
    }
}

extension SystemFile {
    /// A redirection to a file can be synced, but a pipe or a terminal cannot.
    func synchronizeUnlessPipe() throws {
        do { try synchronize() } catch let error as SystemError where error.code == EINVAL {}
    }
}
