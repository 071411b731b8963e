// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshEngine
internal import MeshReplication
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// The file that exists while a new or restored database has not caught up with a peer.
package protocol CatchUpMarker: Sendable {
    /// Nil if there is no such file.
    func read() throws -> [UInt8]?
    func write(_ content: [UInt8]) throws
    func remove() throws
}

/// Tracks a new, restored or rebuilt database until it has caught up with the server's peers.
///
/// Two kinds of data must catch up. The state is saved, so that a restart does not end the wait.
/// - Tokens, revocations and policies. A key that is absent locally may exist at a peer, so a scope
///   that may lack records is *unconfirmed*. `markerFile` exists during this wait.
/// - Bounded counters. If decrements are missing, this server overestimates its *rights*, the
///   amount that it may subtract. The row `counterState` says whether the rights are safe to use.
final class CatchUpMonitor: Sendable {
    /// The marker's content if the database began empty. A restore leaves the marker empty.
    private static let beganEmpty: [UInt8] = Array("new\n".utf8)
    /// Counters may wait days for an absent server, so they are not checked on every tick.
    private static let ticksPerCounterCheck: Int = 25

    private let store: StoreReader
    private let markerFile: any CatchUpMarker
    private let hasConfiguredSeeds: Bool
    private let isPassPending: Atomic<Bool> = Atomic(false)
    private let lastFailure: Mutex<(any Error)?> = Mutex(nil)
    private let savedCounterState: Mutex<[UInt8]?> = Mutex(nil)
    private let saving: Mutex<Void> = Mutex(())
    private let isFinished: Atomic<Bool> = Atomic(false)
    private let ticks: Atomic<Int> = Atomic(0)
    private let markerExists: Atomic<Bool> = Atomic(false)

    private var counterState: CounterCatchUpMarker { CounterCatchUpMarker(store) }
    private var isBehind: Bool { scopes.isNewOrRestored || store.rights.directory.isCatchingUp }
    private var scopes: AccessScopes { store.accessScopes }
    private var isCentral: Bool { store.identity.certificate.ticket.isCentral }

    /// Decides whether the database has to catch up. This blocks on the disk.
    init(store: StoreReader, markerFile: any CatchUpMarker, hasConfiguredSeeds: Bool) {
        self.store = store
        self.markerFile = markerFile
        self.hasConfiguredSeeds = hasConfiguredSeeds
        for step in [loadMarker, blockRightsIfStale, confirmUnsharedScopes, save] {
            do { try step() } catch { lastFailure.withLock { $0 = error } }
        }
    }

    private func loadMarker() throws {
        // The server must start even if a read throws. So assume the worst first, and refine that
        // state after each successful read.
        scopes.start(isNewOrRestored: true, isEmpty: false)
        markerExists.store(true, ordering: .relaxed)
        let markerContent: [UInt8]? = try markerFile.read()
        markerExists.store(markerContent != nil, ordering: .relaxed)
        scopes.start(isNewOrRestored: markerContent != nil, isEmpty: false)
        let isEmpty: Bool = try !scopes.hasPolicies()
        let mustCatchUp: Bool =
            try (isEmpty || markerContent != nil) && !isOnlyReplica(of: NamespacePolicy.scope)
        scopes.start(
            isNewOrRestored: mustCatchUp, isEmpty: isEmpty || markerContent == Self.beganEmpty)
    }

    /// Blocks the use of counter rights if the database may lack decrements. An unreadable state
    /// counts as absent, so that a read error alone does not block decrements.
    private func blockRightsIfStale() throws {
        var stored: [UInt8]?
        defer {
            if counterState.mayLackDecrements(stored: stored) { store.rights.apply(.catchUpNeeded) }
        }
        stored = try counterState.read()
        savedCounterState.withLock { [stored] in $0 = stored }
    }

    /// Reports a saved error. The initialiser cannot do so, as the store has no observers yet.
    func reportLastFailure() {
        guard let error = lastFailure.withLock({ $0 }) else { return }
        store.report(operation: "track the database's catch-up with peers", error: error)
    }

    /// Returns a *pass*, a blocking job that checks and saves the progress; nil if none is due.
    func nextPass(of engine: Engine) -> (@Sendable () -> Void)? {
        if store.rights.directory.isCatchingUp { isFinished.store(false, ordering: .relaxed) }
        if isFinished.load(ordering: .relaxed) { return nil }
        guard isBehind || !scopes.unconfirmed.isEmpty || hasUnsavedState else {
            isFinished.store(
                savedCounterState.withLock { $0 } == counterState.currentValue, ordering: .relaxed)
            return nil
        }
        let tick: Int = ticks.wrappingAdd(1, ordering: .relaxed).oldValue
        let isCounterCheckDue: Bool = tick.isMultiple(of: Self.ticksPerCounterCheck)
        let awaitsScopes: Bool = scopes.isNewOrRestored || !scopes.unconfirmed.isEmpty
        guard isCounterCheckDue || awaitsScopes || hasUnsavedState,
            !isPassPending.exchange(true, ordering: .relaxed)
        else { return nil }
        let peers = SyncedPeers(engine.peers, exchanges: engine.syncStates, site: store.site)
        return { [self] in
            defer { isPassPending.store(false, ordering: .relaxed) }
            do { try advance(with: peers) } catch {
                let previous: (any Error)? = lastFailure.withLock { exchange(&$0, with: error) }
                if previous.map({ "\($0)" }) != "\(error)" { reportLastFailure() }
            }
        }
    }

    private func advance(with peers: SyncedPeers) throws {
        try scopes.recheck()
        try confirmUnsharedScopes()
        if scopes.isNewOrRestored, try hasCaughtUp(with: peers) { scopes.finish() }
        try save()
    }

    private func hasCaughtUp(with peers: SyncedPeers) throws -> Bool {
        if try isOnlyReplica(of: NamespacePolicy.scope) { return true }
        // Another server of this site may have a new database too, and lack the same records. So a
        // non-central server with unconfirmed scopes must also be in sync with a central server.
        return peers.sufficeForCatchUp
            && (isCentral || scopes.unconfirmed.isEmpty || peers.includeCentre)
    }

    /// Ends the wait for the scopes that no peer can store. `markCaughtUp(nil)` covers all scopes.
    private func confirmUnsharedScopes() throws {
        for scope in scopes.unconfirmed where try isOnlyReplica(of: scope) { scopes.confirm(scope) }
        let directory: RightsDirectory = store.rights.directory
        guard isCentral, directory.isCatchingUp else { return }
        if try isOnlyReplica(of: NamespacePolicy.scope) { return store.rights.markCaughtUp(nil) }
        for scope in try store.rights.counterScopes(of: store.defaultSite)
        where try directory.isCatchingUp(on: scope) && isOnlyReplica(of: scope) {
            store.rights.markCaughtUp([scope])
        }
    }

    /// Whether only this server can store `scope`. That is possible only for a central server,
    /// because the centre stores the scopes of every site.
    private func isOnlyReplica(of scope: Scope) throws -> Bool {
        guard isCentral else { return false }
        let ownNode = store.identity.certificate.node
        let isShared = try store.certificates.latest().contains {
            $0.node != ownNode && $0.allows(.read, scope) && !store.revoked.contains($0)
        }
        if isShared { return false }
        // A database without policies has not received the other servers' certificates either. In
        // that case, assume that other servers exist if any peer address is known.
        if try scopes.hasPolicies() { return true }
        return try !hasConfiguredSeeds && store.identity.seeds.isEmpty
            && store.peers.addresses().isEmpty
    }

    /// Whether `markerFile` should exist. On a server's first start, the file also stays until the
    /// counters have caught up, so that the removal of the file means that the server is ready.
    private var needsMarker: Bool {
        (markerExists.load(ordering: .relaxed) && store.rights.directory.isFirstStart)
            ? isBehind : scopes.isNewOrRestored
    }

    /// False while a stalled or read-only disk has suspended the store, as nothing can be saved.
    private var hasUnsavedState: Bool {
        store.suspension == nil
            && (savedCounterState.withLock { $0 } != counterState.currentValue
                || needsMarker != markerExists.load(ordering: .relaxed))
    }

    /// Brings the marker and the counter state up to date. This blocks on the disk.
    func save() throws {
        guard hasUnsavedState else { return }
        try saving.withLock { _ in
            let isNeeded: Bool = needsMarker
            if isNeeded, !markerExists.load(ordering: .relaxed) {
                try markerFile.write(Self.beganEmpty)
                markerExists.store(true, ordering: .relaxed)
            }
            let value: [UInt8] = counterState.currentValue
            if savedCounterState.withLock({ $0 }) != value { try counterState.write(value) }
            savedCounterState.withLock { $0 = value }
            if !isNeeded, try markerFile.read() != nil { try markerFile.remove() }
            markerExists.store(isNeeded, ordering: .relaxed)
        }
    }
}

/// The linked servers that were seen to store nothing more than this one.
package struct SyncedPeers: Sendable {
    /// True if a server of this site is in sync, or if every linked server is.
    package let sufficeForCatchUp: Bool
    let includeCentre: Bool

    package init(_ peers: [PeerStatus], exchanges: [NodeID: PeerSyncState], site: String) {
        let synced: [Ticket] = peers.filter { exchanges[$0.certificate.node]?.lastInSync != nil }
            .map(\.certificate.ticket)
        let areAllInSync: Bool = !synced.isEmpty && synced.count == peers.count
        sufficeForCatchUp = areAllInSync || synced.contains { $0.site == site }
        includeCentre = synced.contains(where: \.isCentral)
    }
}
