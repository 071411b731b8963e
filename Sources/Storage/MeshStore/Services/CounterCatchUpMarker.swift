// SPDX-License-Identifier: Apache-2.0

internal import MeshReplication
internal import MeshRules
internal import MeshTrust
internal import Synchronization

/// Remembers across restarts that this database has all decrements of bounded counters.
///
/// A copied or restored database may lack some decrements, and the server could then subtract the
/// same units again. The server must therefore catch up with its peers first. Afterwards it saves
/// the database's fingerprint (`CopyIdentity`). If the saved fingerprint still matches at the next
/// start, the server does not need to wait.
package struct CounterCatchUpMarker {
    private static let rowName: [UInt8] = Array("confirmed".utf8)

    private let store: StoreReader

    package init(_ store: StoreReader) { self.store = store }

    /// Tells the store which data directory it runs in, and whether any process has used it before.
    ///
    /// - Parameter origin: differs in each copy of the directory. If given, the fingerprint uses it
    ///   instead of the database's `copyID`, which even a `chown` would change.
    package func identifyDirectory(origin: String?, isFirstStart: Bool) {
        store.process.setDirectoryID(origin.map { SeriesAllocator.hash($0) })
        if isFirstStart { store.rights.apply(.firstStart) }
    }

    private var identity: CopyIdentity {
        CopyIdentity(
            copyID: store.process.read { $0.directoryID ?? $0.copyID },
            certificate: store.identity.certificate.encoded,
            isNewOrRestored: store.accessScopes.isNewOrRestored)
    }

    /// The value to save now: the fingerprint, or a placeholder while the server catches up.
    package var currentValue: [UInt8] {
        store.rights.directory.isCatchingUp ? CopyIdentity.unconfirmed : identity.encoded
    }

    /// True if the disk was rolled back, the fingerprint has changed, or none was saved and a
    /// rebuild has lost records. Call this before the first write, which clears `wasRolledBack`.
    package func mayLackDecrements(stored: [UInt8]?) -> Bool {
        store.process.read { $0.wasRolledBack } || !identity.isSameDatabase(stored)
            || (stored == nil && store.recovery.withLock { $0 }?.awaitsRefill == true)
    }

    package func read() throws -> [UInt8]? {
        try store.localState.all(.copy, named: [Self.rowName]).first?.value
    }

    package func write(_ value: [UInt8]) throws {
        try store.localState.put(.copy, Self.rowName, value: value)
    }
}
