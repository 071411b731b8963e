// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
package import MeshReplication
package import MeshRules

/// A kind of database that a node can run on. The program chooses one and passes it to the node.
package protocol StorageBackend: Sendable {
    /// Throws if the stored data has an unsupported schema. Safe beside a running server.
    func checkSchema(in directory: DataDirectory) throws

    func open(_ request: StorageRequest, notify: (StorageEvent) -> Void) throws -> any NodeStorage
}

/// What a backend needs to open a node's storage. See `Store.init` for the fields.
package struct StorageRequest: Sendable {
    package let directory: DataDirectory
    package let identity: DataDirectory.Identity
    package let lock: DataDirectory.Lock
    package let cipher: StorageCipher?
    /// Passes the write progress to the next process, so that it can detect a restored disk.
    package let watermarkStore: (any WatermarkStore)?
    package let wallMilliseconds: @Sendable () -> UInt64
    /// Why the directory cannot be written. A backend with files there opens them read-only.
    package var writeRefusal: StoreError?

    package init(
        directory: DataDirectory, identity: DataDirectory.Identity, lock: DataDirectory.Lock,
        cipher: StorageCipher?, watermarkStore: (any WatermarkStore)?,
        wallMilliseconds: @escaping @Sendable () -> UInt64
    ) {
        self.directory = directory
        self.identity = identity
        self.lock = lock
        self.cipher = cipher
        self.watermarkStore = watermarkStore
        self.wallMilliseconds = wallMilliseconds
    }
}

/// A repair that runs while the storage opens.
package enum StorageEvent {
    case rebuildStarted(Corruption)
    case rebuildFinished(salvagedRecords: Int, repairs: RuleCounts)
    /// The file of the local state (unreplicated data, such as peer addresses) is corrupt. A new
    /// file is in use, unless `keptRows` is a failure.
    case localStateCorrupt(StoreError, keptRows: Result<Int, StoreError>)
}

/// A reason to rebuild the database.
package struct Corruption: Codable, Sendable {
    package let cause: String
    /// Whether the remaining data may look complete although writes are missing.
    package var hidesLoss: Bool

    package init(cause: String, hidesLoss: Bool = false) {
        self.cause = cause
        self.hidesLoss = hidesLoss
    }
}

package protocol NodeStorage: StorageMaintenance {
    var store: Store { get }
}

/// The health and upkeep of the database behind a store.
package protocol StorageMaintenance: Sendable {
    /// The corruption found since the store was opened.
    var corruption: Corruption? { get }

    /// Why a corrupt file of local state could not be replaced when the storage opened.
    var localStateFailure: StoreError? { get }

    /// Whether closing and reopening the storage would repair it.
    var needsRestart: Bool { get }

    /// What recent rebuilds saved and lost.
    var recoveryStatus: any RecoveryStatus { get }

    /// Wipes the traces of deleted rows from the files. Nil if a database server owns the files.
    var residueRemoval: (any ResidueRemoval)? { get }

    /// Periodic upkeep, called about once a second.
    ///
    /// - Parameter isIdle: Whether nothing was written since the previous call.
    func maintain(isIdle: Bool) throws

    var backups: (any BackupSource)? { get }

    /// Called after the root document, the mesh secret or the certificate changed on disk.
    func identityChanged()
}

extension NodeStorage {
    package var backups: (any BackupSource)? { nil }

    /// Nil by default, for a backend that has no separate file of local state.
    package var localStateFailure: StoreError? { nil }

    /// Does nothing by default, because only shared storage has standbys to inform.
    package func identityChanged() {}
}

/// What is still missing after a rebuild. In the *refill*, peers send the lost records again.
package protocol RecoveryStatus: Sendable {
    /// Whether records are missing that peers may still supply.
    var awaitsRefill: Bool { get }

    /// What the rebuilds may have lost.
    var missing: MissingRecords { get }

    /// Call this when a peer turns out to lack one of this server's logs beyond a sequence number.
    func peerLacks(_ log: LogName, after sequence: UInt64) throws

    /// Call this after anti-entropy. `isEqual` says whether a scope is equal at the peer.
    func peerAgrees(on isEqual: (Scope) throws -> Bool) throws

    /// Call this with all the scopes that peers have resent since the start.
    func didRefill(_ scopes: Set<Scope>)

    /// The holes that a rebuild left in one of this server's logs, and that are not lost writes.
    func harmlessHoles(in log: LogName) -> SequenceSet

    /// Lines for `meshctl status`.
    var warnings: [String] { get }

    /// Forgets the losses if the operator has dismissed them by removing the file that lists them.
    func dismissIfRemoved()

    /// Call this once peers have sent all that they have. Returns the newly confirmed losses.
    func finishRefill(of store: StoreReader) throws -> [String]
}

extension RecoveryStatus {
    /// Whether records of one scope are missing that peers may still supply.
    package func awaitsRefill(of scope: Scope) -> Bool { missing.mayAffect(scope) }

    /// These defaults are for a database that is never rebuilt, and so loses nothing.
    package var missing: MissingRecords { MissingRecords() }

    package func peerLacks(_ log: LogName, after sequence: UInt64) {}

    package func peerAgrees(on isEqual: (Scope) throws -> Bool) {}

    package func didRefill(_ scopes: Set<Scope>) {}

    package func harmlessHoles(in log: LogName) -> SequenceSet { SequenceSet() }
}
