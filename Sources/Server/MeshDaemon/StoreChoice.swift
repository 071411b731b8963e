// SPDX-License-Identifier: Apache-2.0

package import Logging
package import Mesh
package import MeshHTTP
import MeshSQLite

/// The database that the `store.*` settings select.
package protocol StoreChoice: Sendable {
    /// Finds what would keep the node from opening its store. Changes nothing.
    func check(_ mesh: MeshConfiguration, readsKeys: Bool) throws

    func open(
        _ mesh: MeshConfiguration, api: APIConfiguration, key: UnlockedKey?, logger: Logger
    ) async throws -> MeshNode

    /// Deletes the rows of a server that has left the mesh, if its directory asks for that.
    func removeIfDeparted(_ mesh: MeshConfiguration, logger: Logger) throws
}

/// The values of the `store.*` settings. Without a URL, the store is SQLite.
package struct StoreOptions: Sendable {
    var url: String?
    package var passwordFile: String?
    package var number: Int = 1
    package var leaseSeconds: Int = 5
    package var standbys: Int?
}

/// Selects the database that `store.url` names.
package typealias StoreFactory = @Sendable (_ url: String, StoreOptions) throws -> any StoreChoice

struct SQLiteChoice: StoreChoice {
    func check(_ mesh: MeshConfiguration, readsKeys: Bool) throws {
        try DirectoryCheck.check(mesh, backend: SQLiteBackend(), readsKeys: readsKeys)
    }

    func open(
        _ mesh: MeshConfiguration, api: APIConfiguration, key: UnlockedKey?, logger: Logger
    ) throws -> MeshNode {
        try MeshNode(mesh, backend: SQLiteBackend(), key: key, logger: logger)
    }

    /// This store has no rows outside the data directory.
    func removeIfDeparted(_ mesh: MeshConfiguration, logger: Logger) {}
}
