// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc
internal import MeshIdentity

/// Creates a data directory, or closes an existing one to other users.
///
/// A new volume or a directory from `mkdir` has mode 755, which a server refuses. Other users keep
/// the execute permission, which a web server needs to reach published content.
package func makePrivate(_ path: String) throws {
    do {
        try FileManager.default.createDirectory(
            atPath: path, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
    } catch { throw SetupError("cannot create \(path): \(causeOfFileError(error))") }
    var status = stat()
    guard access(path, R_OK | W_OK | X_OK) == 0, stat(path, &status) == 0 else {
        throw SetupError("cannot write to \(path)", errno: errno)
    }
    guard status.st_mode & 0o066 != 0 else { return }
    let names: [String] = try FileManager.default.contentsOfDirectory(atPath: path)
    guard names.allSatisfy({ $0 == "lost+found" }) else {
        throw SetupError(
            "\(path) holds other files and is open to other users; use a new directory")
    }
    guard chmod(path, status.st_mode & 0o711) == 0 else {
        throw SetupError("cannot make \(path) private; use a directory inside it", errno: errno)
    }
}
