// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshIdentity
import MeshTrust

/// Reads the rotations of the mesh's pre-shared key from a local server's disk. No API serves them.
struct ServerSecrets {
    let path: String

    /// Returns nil unless the server runs on this host and its secret has ever changed.
    init?(_ connection: Connection) throws {
        guard let directory = try Target(connection).localDirectory else { return nil }
        path = "\(directory)/\(SecretHistory.file)"
        guard FileManager.default.fileExists(atPath: path) else { return nil }
    }

    func changes(under root: RootDocument) throws -> [SecretDocument] {
        try SecretHistory.changes(
            in: DataDirectory.readSecret(path, isUserSupplied: true), root: root)
    }
}
