// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
internal import MeshIdentity

extension Failure {
    /// The failure of the last system call.
    static func system(_ verb: String, _ path: String) -> Failure {
        Failure("cannot \(verb) \(path): \(String(cString: strerror(errno)))")
    }
}

/// An open file whose errors name it.
final class OpenFile {
    private static let chunkByteCount = 1 << 18

    let descriptor: CInt
    let name: String

    /// Takes over a descriptor, or reports why it could not be opened.
    init(_ descriptor: CInt, name: String, verb: String = "open") throws {
        guard descriptor >= 0 else { throw Failure.system(verb, name) }
        self.descriptor = descriptor
        self.name = name
    }

    /// Creates a file that must not exist.
    convenience init(creating path: String, mode: UInt32 = 0o600) throws {
        try self.init(
            open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0o600), name: path, verb: "create")
        guard fchmod(descriptor, mode) == 0 else { throw Failure.system("set the mode of", path) }
    }

    /// Opens a file that must not be a symbolic link.
    convenience init(reading path: String) throws {
        try self.init(open(path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC), name: path, verb: "read")
    }

    deinit { close(descriptor) }

    /// Returns the number of bytes read, which fill the buffer unless the file ends.
    func read(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) throws -> Int {
        var filled: Int = 0
        while filled < buffer.count {
            let start: UnsafeMutableRawPointer? = buffer.baseAddress?.advanced(by: filled)
            let more = pread(
                descriptor, start, buffer.count - filled, off_t(offset) + off_t(filled))
            if more == 0 { break }
            if more > 0 { filled += more } else { try retry("read", when: POLLIN) }
        }
        return filled
    }

    /// Returns fewer bytes than asked for only at the end of the file.
    func read(_ count: Int = chunkByteCount) throws -> [UInt8] {
        try [UInt8](unsafeUninitializedCapacity: count) { buffer, filled in
            while filled < count {
                let more = Glibc.read(
                    descriptor, buffer.baseAddress?.advanced(by: filled), count - filled)
                if more == 0 { break }
                if more > 0 { filled += more } else { try retry("read", when: POLLIN) }
            }
        }
    }

    func write(_ bytes: ArraySlice<UInt8>) throws {
        var rest = bytes
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
            if count >= 0 {
                rest = rest.dropFirst(count)
            } else {
                try retry("write", when: POLLOUT)
            }
        }
    }

    func sync() throws {
        guard fsync(descriptor) == 0 else { throw Failure.system("write", name) }
    }

    func rewind() throws {
        guard lseek(descriptor, 0, SEEK_SET) == 0 else { throw Failure.system("read", name) }
    }

    static func sync(directory: String) throws {
        try OpenFile(open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC), name: directory).sync()
    }

    /// Waits for the descriptor after `EINTR` or `EAGAIN`, as an inherited pipe may be
    /// non-blocking.
    private func retry(_ verb: String, when event: CInt) throws {
        guard errno == EINTR || errno == EAGAIN else { throw Failure.system(verb, name) }
        var waiting = pollfd(fd: descriptor, events: Int16(event), revents: 0)
        poll(&waiting, 1, -1)
    }
}

/// Lets root act as a directory's owner, so that the service user can open the new files.
func asOwner<T>(of directory: String, _ body: () async throws -> T) async throws -> T {
    var owner = stat()
    guard geteuid() == 0, stat(directory, &owner) == 0, owner.st_uid != 0 else {
        return try await body()
    }
    let group = getegid()
    defer { _ = (seteuid(0), setegid(group)) }
    guard setegid(owner.st_gid) == 0, seteuid(owner.st_uid) == 0 else {
        throw Failure("cannot switch to user \(owner.st_uid), who owns \(directory)")
    }
    return try await body()
}

extension FileManager {
    func createPrivateDirectory(_ path: String) throws {
        try createDirectory(
            atPath: path, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
    }

    func readFile(_ path: String) throws -> Data {
        guard let data = contents(atPath: path) else {
            throw Failure("cannot read \(path); check the path and its permissions")
        }
        return data
    }

    /// The names in a directory; none if it does not exist.
    func names(in path: String) throws -> [String] {
        if access(path, F_OK) != 0, errno == ENOENT { return [] }
        do { return try contentsOfDirectory(atPath: path) } catch {
            throw Failure("cannot list \(path): \(causeOfFileError(error))")
        }
    }

    /// Removes temporary files, and tells the user if they stay: they may hold secrets.
    func removeTemporary(_ path: String) {
        do { try removeItem(atPath: path) } catch {
            if fileExists(atPath: path) {
                Console.report("cannot remove \(path); delete it yourself")
            }
        }
    }
}
