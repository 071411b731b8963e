// SPDX-License-Identifier: Apache-2.0

import Logging
import Mesh
import MeshHTTP
import MeshSQLite
import MeshStore

#if Postgres
    import MeshPostgres
#endif

/// The database that the `store.*` settings select.
enum StoreChoice {
    case sqlite
    #if Postgres
        case postgres(PostgresSettings)
    #endif

    /// The values of the settings. Without a URL, the store is SQLite.
    struct Options {
        var url: String?
        var passwordFile: String?
        var number: Int = 1
        var leaseSeconds: Int = 5
        var standbys: Int?
    }

    init(_ options: Options) throws(SettingsError) {
        do {
            self = try options.url.map { try Self.remote(url: $0, options) } ?? .sqlite
        } catch { throw SettingsError(description: "\(error)") }
    }

    private static func remote(url: String, _ options: Options) throws -> StoreChoice {
        #if Postgres
            var settings = try PostgresSettings(
                url: url, passwordFile: options.passwordFile, store: options.number,
                leaseSeconds: options.leaseSeconds)
            settings.standbys = options.standbys
            return .postgres(settings)
        #else
            throw SettingsError(
                description:
                    "store.url: this meshd was built without PostgreSQL; install the package holdfast-postgres, or build it with: swift build -c release --traits TLS,Postgres"
            )
        #endif
    }

    /// Finds what would keep the node from opening its store. Changes nothing.
    func check(_ mesh: MeshConfiguration, readsKeys: Bool) throws {
        switch self {
        case .sqlite: try DirectoryCheck.check(mesh, backend: SQLiteBackend(), readsKeys: readsKeys)
        #if Postgres
            case .postgres(let settings):
                try DirectoryCheck.check(
                    mesh, backend: PostgresBackend(settings), readsKeys: readsKeys)
                try PostgresBackend.check(settings, in: mesh.directory, readsKeys: readsKeys)
        #endif
        }
    }

    /// Opens the node. With PostgreSQL, waits while the store is missing or its lease is held.
    func open(
        _ mesh: MeshConfiguration, api: APIConfiguration, key: UnlockedKey?, logger: Logger
    ) async throws -> MeshNode {
        switch self {
        case .sqlite: return try MeshNode(mesh, backend: SQLiteBackend(), key: key, logger: logger)
        #if Postgres
            case .postgres(let settings):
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
        #endif
        }
    }

    /// Deletes the rows of a server that has left the mesh, if its directory asks for that.
    func removeIfDeparted(_ directory: DataDirectory, logger: Logger) throws {
        #if Postgres
            guard case .postgres(let settings) = self, directory.hasLeft,
                directory.remoteStore.has(.removeStore)
            else { return }
            // The removal is one transaction, which the next start repeats.
            EndRequests.exitImmediately()
            Supervisor.tellWaiting("removing the store of the departed server")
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
        #endif
    }

    #if Postgres
        private static func report(
            _ obstacle: Standby.Obstacle, in directory: DataDirectory, to logger: Logger
        ) {
            switch obstacle {
            case .leaseHeld:
                logger.log(.standby, "Another process holds the lease; waiting as a standby")
                Supervisor.tellWaiting("standby: another process holds the lease")
            case .database(let reason):
                logger.log(.databaseUnavailable, "Waiting for the database: \(reason)")
                Supervisor.tellWaiting("waiting for the database")
            case .storeMissing(let reason):
                logger.log(
                    .storeMissing,
                    "Waiting because \(reason); restore the database or correct store.url, or create the file \(directory.remoteStore.file(of: .createStore)) to start with an empty store"
                )
                Supervisor.tellWaiting("waiting: the store is missing from the database")
            }
        }
    #endif
}
