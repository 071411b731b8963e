// SPDX-License-Identifier: Apache-2.0

internal import MeshSQLite
internal import MeshStore
public import Logging

// The only file of this target that names a database; `tools/lint/run` enforces it.
extension MeshNode {
    /// Opens the data directory of a joined node in SQLite; nothing is on the network yet.
    ///
    /// - Parameter key: of sealed records, from `Unlocking`.
    /// - Throws: why the directory cannot be used: not joined, in use, a newer schema, another
    ///   node's, sealed.
    public convenience init(
        _ configuration: MeshConfiguration, key: UnlockedKey? = nil, logger: Logger
    ) throws {
        try self.init(configuration, backend: SQLiteBackend(), key: key, logger: logger)
    }
}
