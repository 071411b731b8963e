// SPDX-License-Identifier: Apache-2.0

internal import MeshReplication
internal import MeshRules
internal import MeshTrust
internal import Synchronization

/// Records locally that this copy of the database has all decrements of bounded counters (*sales*).
///
/// A copied or restored database may lack some decrements, and could subtract the same units again,
/// so its server must first catch up with its peers. After a plain restart the stored
/// `CopyIdentity` matches, and the server need not wait.
package struct CopyNote {
    private static let name: [UInt8] = Array("confirmed".utf8)

    private let store: StoreReader

    package init(_ store: StoreReader) { self.store = store }

    /// - Parameter origin: identifies this copy of the data directory. If given, it is used instead
    ///   of the store's copy ID, which even a `chown` would change.
    package func identify(origin: String?, isFirstStart: Bool) {
        store.process.setOriginID(origin.map { SeriesAllocator.hash($0) })
        if isFirstStart { store.rights.apply(.firstStart) }
    }

    private var identity: CopyIdentity {
        CopyIdentity(
            copyID: store.process.read { $0.originID ?? $0.copyID },
            certificate: store.identity.certificate.encoded,
            isNewOrRestored: store.accessScopes.isNewOrRestored)
    }

    /// The value that should be stored now.
    package var current: [UInt8] {
        store.rights.directory.isCatchingUp ? CopyIdentity.unconfirmed : identity.encoded
    }

    /// Call this before the first write, which removes the evidence of a rollback.
    package func mayLackSales(stored: [UInt8]?) -> Bool {
        store.process.read { $0.wasRolledBack } || !identity.continues(stored)
            || (stored == nil && store.recovery.withLock { $0 }?.awaitsRefill == true)
    }

    package func read() throws -> [UInt8]? {
        try store.notes.all(.copy, named: [Self.name]).first?.value
    }

    package func write(_ value: [UInt8]) throws {
        try store.notes.put(.copy, Self.name, value: value)
    }
}
