// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshIdentity

/// Writes a secret to a file that only its owner can read.
enum SecretFile {
    /// Checks that the path is writable. Call it before creating a secret that would be lost.
    static func check(_ path: String) throws {
        let folder = URL(fileURLWithPath: path).deletingLastPathComponent().path
        guard FileManager.default.isWritableFile(atPath: folder) else {
            throw Failure(
                "cannot write \(path): the directory \(folder) does not exist or is not writable")
        }
        var isFolder: Bool = false
        if FileManager.default.fileExists(atPath: path, isDirectory: &isFolder), isFolder {
            throw Failure("\(path) is a directory; give a file name")
        }
    }

    static func write(_ text: String, to path: String) throws {
        do { try DataDirectory.write(Array((text + "\n").utf8), to: path, mode: 0o600) } catch {
            throw Failure("\(error)")
        }
    }
}
