// SPDX-License-Identifier: Apache-2.0

internal import MeshSQLite
public import Logging

// The only file of this target that names a database; `tools/lint/run` enforces it.
extension MeshNode {
    /// Opens a joined node whose records are in SQLite. It uses no network until `run` is called.
    ///
    /// - Parameter key: the key from `Unlocking`, if the records are encrypted.
    /// - Throws: if the data directory has not joined a mesh, is in use, has a newer schema,
    ///   belongs to another node, or is encrypted and `key` does not match.
    public convenience init(
        _ configuration: MeshConfiguration, key: UnlockedKey? = nil, logger: Logger
    ) throws {
        try self.init(configuration, backend: SQLiteBackend(), key: key, logger: logger)
    }
}
