// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBasics

extension SystemFile {
    /// Creates a private temporary file that is gone with the process, however that ends.
    static func scratch() throws -> SystemFile {
        let folder: String =
            FileManager.default.temporaryDirectory.path + "/meshctl-import-\(UUID().uuidString)"
        try FileManager.default.createDirectory(
            atPath: folder, withIntermediateDirectories: false,
            attributes: [.posixPermissions: 0o700])
        defer { FileManager.default.removeTemporary(folder) }
        try Data().write(to: URL(filePath: folder + "/data"), options: .withoutOverwriting)
        return try SystemFile(folder + "/data", for: .update)
    }
}
