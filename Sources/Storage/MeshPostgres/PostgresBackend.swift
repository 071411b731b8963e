// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshCore
package import MeshStore
internal import MeshTrust
internal import Synchronization

/// Stores a node's records and local state in PostgreSQL. A lease lets only one process use the
/// store, so a server gets its backend from `Standby`, which waits until the lease is free.
package struct PostgresBackend: StorageBackend {
    private let settings: PostgresSettings
    private let expectedLease: ObservedLease
    private let warn: @Sendable (String) -> Void

    /// Creates a backend for validating settings. `open` fails if the lease was ever taken.
    package init(_ settings: PostgresSettings) {
        self.init(settings, replacing: .unused, warn: { _ in })
    }

    init(
        _ settings: PostgresSettings, replacing expectedLease: ObservedLease,
        warn: @escaping @Sendable (String) -> Void
    ) {
        self.settings = settings
        self.expectedLease = expectedLease
        self.warn = warn
    }

    /// Connects and verifies, without writing, that the directory's node can use the store.
    ///
    /// - Parameter readsKeys: false if only the service manager can supply the node's keys.
    package static func check(
        _ settings: PostgresSettings, in directory: DataDirectory, readsKeys: Bool
    ) throws {
        let node: NodeID? =
            readsKeys && directory.isJoined ? try directory.identity().certificate.node : nil
        let pool = ConnectionPool(settings, size: 1)
        try PostgresFailure.translating {
            try Transaction.run(.read, on: pool) { transaction in
                guard try Schema.version(in: transaction) > 0 else {
                    guard try directory.remoteStore.mayCreateStore() else { throw Schema.noTables }
                    return try Schema.requireCreatable(in: transaction)
                }
                guard let node else { return }
                let locator = StoreLocator(directory: directory, node: node, pool: pool)
                _ = try locator.lease(in: transaction)
            }
        }
    }

    /// Refuses a directory whose records are somewhere else, which would start the node empty.
    /// `Standby` and `check` verify the schema in the database.
    package func checkSchema(in directory: DataDirectory) throws {
        guard !FileManager.default.fileExists(atPath: directory.database) else {
            throw StoreError.unusable(
                "store.url is set, but this server's records are in \(directory.database); to move to PostgreSQL, join a new server and let it replicate"
            )
        }
        if let known = try directory.remoteStore.number(), known != settings.store {
            throw StoreError.unusable(
                "store.number is \(settings.store), but this server's records are in store \(known)"
            )
        }
    }

    /// Takes the lease and opens the store. Fails if the lease no longer equals `expectedLease`.
    package func open(
        _ request: StorageRequest, notify: (StorageEvent) -> Void
    ) throws -> any NodeStorage {
        let cipher = LocalStateCipher(nodeKey: request.identity.nodeKey, warn: warn)
        let identityRows = try PostgresFailure.translating {
            try Transaction.run(.read, on: ConnectionPool(settings, size: 1)) {
                try cipher.read(.identity, limit: StoreLimits.localRowsPerPrefix, in: $0)
            }
        }
        let identity = try SharedIdentity.adopt(identityRows, into: request.directory)
        let records = PostgresRecords(
            settings, identity: identity, cipher: request.cipher, replacing: expectedLease)
        do {
            // Every start writes to new logs. Appending to the old logs is safe only if no write
            // was lost, and this host cannot tell whether a remote database has lost writes.
            let store = try Store(
                records: records, localState: PostgresLocalState(records.lease, cipher: cipher),
                identity: identity, lock: request.lock, cipher: request.cipher,
                wallMilliseconds: request.wallMilliseconds)
            identifyCopy(of: store)
            try request.directory.remoteStore.noteStoreExists(number: settings.store)
            let storage = PostgresStorage(
                store: store, records: records, directory: request.directory)
            storage.identityChanged()
            return storage
        } catch {
            records.close()
            throw error
        }
    }

    /// Tells `store` which copy of the database is in use. A restored copy may have forgotten the
    /// latest sales receipt numbers, so `store` must notice a restore to avoid reusing a number. A
    /// hosted database may deny the query, so a failure is only a warning.
    private func identifyCopy(of store: Store) {
        do {
            let pool = ConnectionPool(settings, size: 1)
            let description = try Transaction.run(
                .read, on: pool, body: MetadataTable.copyDescription)
            store.identifyCopy(as: description)
        } catch {
            warn("Cannot identify the database, so receipt numbers start a new series: \(error)")
            store.identifyCopy(as: "\(store.reader.epoch)")
        }
    }
}

/// An open PostgreSQL store. The database repairs its own files, so nothing is ever rebuilt here.
private final class PostgresStorage: NodeStorage {
    private struct NeverRebuilt: RecoveryStatus {
        var awaitsRefill: Bool { false }
        var warnings: [String] { [] }
        func dismissIfRemoved() {}
        func finishRefill(of store: StoreReader) -> [String] { [] }
    }

    let store: Store
    let recoveryStatus: any RecoveryStatus = NeverRebuilt()
    private let records: PostgresRecords
    private let directory: DataDirectory
    private let isIdentityUnsaved = Mutex(false)

    init(store: Store, records: PostgresRecords, directory: DataDirectory) {
        (self.store, self.records, self.directory) = (store, records, directory)
    }

    var backups: (any BackupSource)? { StoreExport(lease: records.lease) }
    var corruption: Corruption? { nil }
    var needsRestart: Bool { false }

    func maintain(isIdle: Bool) throws {
        if isIdentityUnsaved.withLock({ $0 }) { identityChanged() }
        try records.adaptToSnapshots()
    }

    /// Copies the node's identity files into the database, from which a standby adopts them.
    func identityChanged() {
        isIdentityUnsaved.withLock { isUnsaved in
            do {
                try store.reader.localState.put(.identity, SharedIdentity.notes(of: directory))
                isUnsaved = false
            } catch { isUnsaved = true }
        }
    }
}
