// SPDX-License-Identifier: Apache-2.0

import Logging
import Mesh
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
    }

    init(_ options: Options) throws(SettingsError) {
        do {
            self = try options.url.map { try Self.remote(url: $0, options) } ?? .sqlite
        } catch { throw SettingsError(description: "\(error)") }
    }

    private static func remote(url: String, _ options: Options) throws -> StoreChoice {
        #if Postgres
            return .postgres(
                try PostgresSettings(
                    url: url, passwordFile: options.passwordFile, store: options.number,
                    leaseSeconds: options.leaseSeconds))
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

    /// Opens the node. With PostgreSQL, waits as a standby for as long as the lease is held.
    func open(_ mesh: MeshConfiguration, key: UnlockedKey?, logger: Logger) async throws -> MeshNode
    {
        switch self {
        case .sqlite: return try MeshNode(mesh, backend: SQLiteBackend(), key: key, logger: logger)
        #if Postgres
            case .postgres(let settings):
                try DirectoryCheck.check(mesh, backend: PostgresBackend(settings), readsKeys: true)
                while true {
                    let backend = try await Standby(settings).wait(in: mesh.directory) {
                        Self.report($0, to: logger)
                    }
                    do {
                        return try MeshNode(mesh, backend: backend, key: key, logger: logger)
                    } catch StoreError.leaseLost {
                        // Another standby was faster.
                    } catch StoreError.unavailable(let reason) {
                        Self.report(.database(reason), to: logger)
                        try await Task.sleep(for: .seconds(1))
                    }
                }
        #endif
        }
    }

    #if Postgres
        private static func report(_ obstacle: Standby.Obstacle, to logger: Logger) {
            switch obstacle {
            case .leaseHeld:
                logger.log(.standby, "Another process holds the lease; waiting as a standby")
                Supervisor.tellWaiting("standby: another process holds the lease")
            case .database(let reason):
                logger.log(.databaseUnavailable, "Waiting for the database: \(reason)")
                Supervisor.tellWaiting("waiting for the database")
            }
        }
    #endif
}
