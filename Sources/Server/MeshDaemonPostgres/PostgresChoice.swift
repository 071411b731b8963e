// SPDX-License-Identifier: Apache-2.0

package import Logging
package import Mesh
package import MeshDaemon
package import MeshHTTP
import MeshPostgres
import MeshStore

/// Keeps a server's records in PostgreSQL. Only programs that use this module need libpq.
package struct PostgresChoice: StoreChoice {
    private let settings: PostgresSettings

    package init(url: String, options: StoreOptions) throws {
        var settings = try PostgresSettings(
            url: url, passwordFile: options.passwordFile, store: options.number,
            leaseSeconds: options.leaseSeconds)
        settings.standbys = options.standbys
        self.settings = settings
    }

    package func check(_ mesh: MeshConfiguration, readsKeys: Bool) throws {
        try DirectoryCheck.check(mesh, backend: PostgresBackend(settings), readsKeys: readsKeys)
        try PostgresBackend.check(settings, in: mesh.directory, readsKeys: readsKeys)
    }

    /// Waits while the store is missing or another process holds its lease.
    package func open(
        _ mesh: MeshConfiguration, api: APIConfiguration, key: UnlockedKey?, logger: Logger
    ) async throws -> MeshNode {
        try DirectoryCheck.check(mesh, backend: PostgresBackend(settings), readsKeys: true)
        let standby = Standby(settings) { logger.log(.housekeepingFailed, "\($0)") }
        let responder = MissingStoreResponder(configuration: api, logger: logger)
        while true {
            let backend = try await standby.wait(in: mesh.directory) { store in
                await StandbyIndex.follow(store, in: mesh.directory, logger: logger)
            } waiting: { obstacle in
                switch obstacle {
                case .storeMissing: await responder.start()
                case .leaseHeld: await responder.stop()
                case .database: break
                }
                Self.report(obstacle, in: mesh.directory, to: logger)
            }
            await responder.stop()
            do {
                return try MeshNode(mesh, backend: backend, key: key, logger: logger)
            } catch StoreError.leaseLost {
                // Another standby was faster.
            } catch StoreError.unavailable(let reason) {
                Self.report(.database(reason), in: mesh.directory, to: logger)
                try await Task.sleep(for: .seconds(1))
            }
        }
    }

    package func removeIfDeparted(_ mesh: MeshConfiguration, logger: Logger) throws {
        let directory = mesh.directory
        guard directory.hasLeft, directory.remoteStore.has(.removeStore) else { return }
        // The removal is one transaction, which the next start repeats.
        ShutdownSignals.exitImmediately()
        ServiceManager.notifyWaiting("removing the store of the departed server")
        do {
            let count: Int = try StoreRemoval.run(settings, for: directory)
            logger.log(
                .storeRemoved, "Removed the store of this departed server",
                metadata: ["rows": "\(count)"])
        } catch {
            throw StoreError.unusable(
                "this server has left the mesh, but its rows are still in the database: \(error); start it once more to remove them"
            )
        }
    }

    private static func report(
        _ obstacle: Standby.Obstacle, in directory: DataDirectory, to logger: Logger
    ) {
        switch obstacle {
        case .leaseHeld:
            logger.log(.standby, "Another process holds the lease; waiting as a standby")
            ServiceManager.notifyWaiting("standby: another process holds the lease")
        case .database(let reason):
            logger.log(.databaseUnavailable, "Waiting for the database: \(reason)")
            ServiceManager.notifyWaiting("waiting for the database")
        case .storeMissing(let reason):
            logger.log(
                .storeMissing,
                "Waiting because \(reason); restore the database or correct store.url, or create the file \(directory.remoteStore.file(of: .createStore)) to start with an empty store"
            )
            ServiceManager.notifyWaiting("waiting: the store is missing from the database")
        }
    }
}
