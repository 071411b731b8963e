// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import MeshCore
internal import MeshStore

/// Finds a data directory's store in the database, migrates it, and imports any restored backup.
///
/// If the directory has used a store before, only an operator can allow creating an empty one.
/// Otherwise a server would create its tables in a database that is about to be restored.
struct StoreLocator: Sendable {
    let directory: DataDirectory
    let node: NodeID
    let pool: ConnectionPool

    private var store: Int { pool.settings.store }
    private var files: RemoteStoreFiles { directory.remoteStore }

    /// Migrates the schema, and loads the tables that `meshctl restore` has left in the directory.
    func prepare() throws {
        let mayCreate: Bool = try files.mayCreateStore()
        // Read only the catalog: during a restore, the database role may lack access to the tables.
        if !mayCreate { try Transaction.run(.read, on: pool, body: Schema.requireComplete) }
        try Schema.migrate(pool, mayCreate: mayCreate)
        guard files.hasRestoredTables else { return }
        try Transaction.run(.write, on: pool) { transaction in
            _ = try lease(in: transaction)
            try StoreImport.load(from: files.restoredTables, in: transaction)
            _ = try Standby.readLease(in: transaction, of: node, store: store)
            try transaction.commit()
        }
        try files.removeRestoredTables()
    }

    /// Reads the lease, and records in the directory that the store exists.
    func readLease() throws -> ObservedLease {
        let found: ObservedLease? = try Transaction.run(.read, on: pool, body: lease)
        if found != nil { try files.noteStoreExists(number: store) }
        return found ?? .unused
    }

    /// Makes the server distrust the store's tokens and policies until a peer has confirmed them.
    func expectRestore() throws {
        let marker: String = DataDirectory.catchUpMarker(of: directory.database)
        if access(marker, F_OK) != 0 { try DataDirectory.write([], to: marker, mode: 0o600) }
    }

    /// The lease of a complete store; nil if there is no store and one may be created.
    func lease(in transaction: Transaction) throws -> ObservedLease? {
        try Schema.requireComplete(in: transaction)
        guard let found = try Standby.readLease(in: transaction, of: node, store: store) else {
            if try files.mayCreateStore() { return nil }
            throw PostgresFailure.missing("the database has no store \(store)")
        }
        guard !files.hasRestoredTables else {
            throw StoreError.unusable(
                "the database already has store \(store), which the restored backup must not replace; set store.url to an empty database, or remove \(files.restoredTables) to use the database's records"
            )
        }
        return found
    }
}
