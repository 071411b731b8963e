// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import MeshBasics
import MeshIdentity

/// The file of a ticket or a token, which only its owner can read.
///
/// A secret is *staged* beside the file before it is registered, and moved into place afterwards.
/// An interruption therefore neither loses a registered secret nor hands out an unregistered one.
struct SecretFile {
    let path: String
    var stagedPath: String { path + ".pending" }
    var folder: String { DataDirectory.folder(of: path) }

    init(_ path: String) { self.path = path }

    /// Creates a private directory whose contents git ignores.
    static func createFolder(_ path: String) throws {
        try FileManager.default.createPrivateDirectory(path)
        let rules: String = path + "/.gitignore"
        guard !FileManager.default.fileExists(atPath: rules) else { return }
        try DataDirectory.write(Array("*\n".utf8), to: rules, mode: 0o600)
    }

    var exists: Bool { FileManager.default.fileExists(atPath: path) }

    /// Fails if other users have access to the file.
    func read() throws -> [UInt8] {
        do { return try DataDirectory.readSecret(path, isUserSupplied: true) } catch {
            throw Failure("\(error)")
        }
    }

    /// The secret that an interrupted command has left.
    func staged() throws -> String? {
        guard FileManager.default.fileExists(atPath: stagedPath) else { return nil }
        return String(decoding: try FileManager.default.readFile(stagedPath), as: UTF8.self)
    }

    func stage(_ text: String) throws {
        guard FileManager.default.isWritableFile(atPath: folder) else {
            throw Failure(
                "cannot write \(path): the directory \(folder) does not exist or is not writable")
        }
        var isFolder: Bool = false
        if FileManager.default.fileExists(atPath: path, isDirectory: &isFolder), isFolder {
            throw Failure("\(path) is a directory; give a file name")
        }
        do { try DataDirectory.write(Array(text.utf8), to: stagedPath, mode: 0o600) } catch {
            throw Failure("\(error)")
        }
    }

    func discardStaged() { FileManager.default.removeTemporary(stagedPath) }

    func commit() throws {
        guard rename(stagedPath, path) == 0 else { throw Failure.system("rename", stagedPath) }
        try DiskSync.folder(of: path)
    }

    /// Renames an existing file, because it may be the only copy of a secret that is in use.
    func moveAside() throws {
        var status: stat = stat()
        guard stat(path, &status) == 0, status.st_size > 0 else { return }
        var number: Int = 1
        while FileManager.default.fileExists(atPath: "\(path).old-\(number)") { number += 1 }
        let backup: String = "\(path).old-\(number)"
        guard rename(path, backup) == 0 else { throw Failure.system("rename", path) }
        Console.warn("\(path) already existed, and is kept as \(backup)")
    }
}
