// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import MeshBasics
internal import MeshIdentity

extension Failure {
    /// The failure of the last system call.
    static func system(_ verb: String, _ path: String) -> Failure {
        Failure("cannot \(verb) \(path): \(String(cString: strerror(errno)))")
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

extension SystemFile {
    static let wholeBytesMax: Int = 64 << 20

    /// Refuses an input that is too large to keep in memory, such as an endless pipe.
    func readWhole(atMost limit: Int = SystemFile.wholeBytesMax) throws -> [UInt8] {
        let tooLarge = Failure("\(name) is larger than \(Console.size(limit))")
        // A file is refused without being read. A pipe cannot be read at an offset.
        if (try? read(upTo: 1, at: limit))?.isEmpty == false { throw tooLarge }
        let bytes: [UInt8] = try read(upTo: limit)
        guard try bytes.count < limit || read(upTo: 1).isEmpty else { throw tooLarge }
        return bytes
    }
}

extension FileManager {
    func createPrivateDirectory(_ path: String) throws {
        try createDirectory(
            atPath: path, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
    }

    func readFile(_ path: String, atMost limit: Int = SystemFile.wholeBytesMax) throws -> Data {
        guard let file = try? SystemFile(path) else {
            throw Failure("cannot read \(path); check the path and its permissions")
        }
        return Data(try file.readWhole(atMost: limit))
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
