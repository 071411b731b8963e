// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshIdentity
import MeshSetup
import MeshTrust

/// Reads the rotations of the mesh's pre-shared key from a local server's disk. No API serves them.
struct ServerSecrets {
    let path: String

    /// Returns nil unless the server runs on this host and its secret has ever changed.
    init?(_ connection: Connection) throws {
        let directory: String
        switch try Target(connection) {
        case .url, .context: return nil
        case .socket(let path): directory = DataDirectory.folder(of: path)
        case .installed: directory = Target.installedData
        case .development(let mesh): directory = mesh.runningNode ?? mesh.path
        }
        path = "\(directory)/\(SecretHistory.file)"
        guard FileManager.default.fileExists(atPath: path) else { return nil }
    }

    func changes(under root: RootDocument) throws -> [SecretDocument] {
        try SecretHistory.changes(
            in: DataDirectory.readSecret(path, isUserSupplied: true), root: root)
    }
}
