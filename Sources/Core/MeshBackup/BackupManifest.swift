// SPDX-License-Identifier: Apache-2.0

/// Describes a backup. It is the first entry of the archive, as JSON.
package struct BackupManifest: Codable, Sendable {
    package static let path = "holdfast-backup.json"
    package static let byteCountMax = 1 << 16
    /// The highest format that this program reads.
    package static let currentFormat = 2

    /// 1 if the archive has an SQLite file, which older versions can read; 2 for PostgreSQL tables.
    package let format: Int
    /// The mesh's name.
    package let mesh: String
    /// The mesh's ID, hexadecimal.
    package let meshId: String
    /// `SITE/NODE`.
    package let server: String
    /// The version of the server's program.
    package let version: String
    /// When the snapshot was taken, in milliseconds since 1970.
    package let createdMs: UInt64
    /// The absolute path of the server's data directory.
    package let directory: String
    /// Whether the archive includes published content.
    package let content: Bool
    /// Whether the records are encrypted at rest, under a key that the archive lacks.
    package let sealed: Bool

    /// Whether the archive holds the tables of a store in PostgreSQL instead of a database file.
    package var hasTables: Bool { format == 2 }

    package init(
        mesh: String, meshId: String, server: String, version: String, createdMs: UInt64,
        directory: String, content: Bool, sealed: Bool, hasTables: Bool
    ) {
        format = hasTables ? 2 : 1
        self.mesh = mesh
        self.meshId = meshId
        self.server = server
        self.version = version
        self.createdMs = createdMs
        self.directory = directory
        self.content = content
        self.sealed = sealed
    }
}
