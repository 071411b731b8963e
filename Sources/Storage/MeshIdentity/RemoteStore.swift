// SPDX-License-Identifier: Apache-2.0

internal import Foundation

/// Marks a data directory whose records are in a database server.
extension DataDirectory {
    private var remoteStoreFile: String { path + "/store.number" }

    /// The number of the node's store there; nil if the node has never used one.
    package func remoteStore() throws -> Int? {
        guard FileManager.default.fileExists(atPath: remoteStoreFile) else { return nil }
        // The guard below throws for an unreadable file too.
        let text = try? String(contentsOfFile: remoteStoreFile, encoding: .utf8)
        guard let number = Int(text?.trimmingCharacters(in: .whitespacesAndNewlines) ?? "") else {
            throw DirectoryError.unusable("\(remoteStoreFile) is unreadable or holds no number")
        }
        return number
    }

    /// Records the number of the node's store.
    package func write(remoteStore number: Int) throws {
        guard try remoteStore() != number else { return }
        try Self.write(Array("\(number)\n".utf8), to: remoteStoreFile, mode: 0o600)
    }
}
