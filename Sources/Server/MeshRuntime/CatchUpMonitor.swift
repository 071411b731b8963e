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
/// It tracks two things, and saves both so that a restart does not end the wait:
/// - Access data. A scope of tokens, revocations or policies is *unconfirmed* while it may lack
///   records, because a key that looks absent may exist at a peer. A marker file records this.
/// - Bounded counters. Missing decrements would overstate this server's *rights*, the amount that
///   it may subtract. `counterState`, a local value in the database, says whether they are safe to
///   use.
final class CatchUpMonitor: Sendable {
    /// The marker's content if the database began empty. A restore leaves the marker empty.
    private static let beganEmpty: [UInt8] = Array("new\n".utf8)

    private let store: StoreReader
    private let marker: any CatchUpMarker
    private let hasConfiguredSeeds: Bool
    private let isPassPending: Atomic<Bool> = Atomic(false)
    private let lastFailure: Mutex<(any Error)?> = Mutex(nil)
    private let savedNote: Mutex<[UInt8]?> = Mutex(nil)
    private let saving: Mutex<Void> = Mutex(())
    private let isFinished: Atomic<Bool> = Atomic(false)
    private let ticks: Atomic<Int> = Atomic(0)
    private let isMarked: Atomic<Bool> = Atomic(false)

    private var note: CopyNote { CopyNote(store) }
    private var isBehind: Bool { scopes.isNewOrRestored || store.rights.directory.isCatchingUp }
    private var scopes: AccessScopes { store.accessScopes }
    private var isCentral: Bool { store.identity.certificate.ticket.isCentral }

    /// Decides whether the database has to catch up. This blocks on the disk.
    init(store: StoreReader, marker: any CatchUpMarker, hasConfiguredSeeds: Bool) {
        self.store = store
        self.marker = marker
        self.hasConfiguredSeeds = hasConfiguredSeeds
        for step in [start, withholdRights, confirmUnsharedScopes, save] {
            do { try step() } catch { lastFailure.withLock { $0 = error } }
        }
    }

    private func start() throws {
        // The server must start even if a read throws. So assume the worst first, and refine that
        // state after each successful read.
        scopes.start(isNewOrRestored: true, isEmpty: false)
        isMarked.store(true, ordering: .relaxed)
        let mark: [UInt8]? = try marker.read()
        isMarked.store(mark != nil, ordering: .relaxed)
        scopes.start(isNewOrRestored: mark != nil, isEmpty: false)
        let isEmpty: Bool = try !scopes.hasPolicies()
        let isBehind: Bool =
            try (isEmpty || mark != nil) && !isOnlyHolder(of: NamespacePolicy.scope)
        scopes.start(isNewOrRestored: isBehind, isEmpty: isEmpty || mark == Self.beganEmpty)
    }

    /// Blocks the use of counter rights if the database may lack decrements. An unreadable state
    /// counts as absent, so that a read error alone does not block decrements.
    private func withholdRights() throws {
        var stored: [UInt8]?
        defer { if note.mayLackSales(stored: stored) { store.rights.apply(.unconfirmed) } }
        stored = try note.read()
        savedNote.withLock { [stored] in $0 = stored }
    }

    /// Reports a saved error. The initialiser cannot do so, as the store has no observers yet.
    func reportLastFailure() {
        guard let error = lastFailure.withLock({ $0 }) else { return }
        store.report(operation: "track the database's catch-up with peers", error: error)
    }

    /// Returns the next blocking step, unless the database has caught up.
    func nextPass(of engine: Engine) -> (@Sendable () -> Void)? {
        if store.rights.directory.isCatchingUp { isFinished.store(false, ordering: .relaxed) }
        if isFinished.load(ordering: .relaxed) { return nil }
        guard isBehind || !scopes.unconfirmed.isEmpty || hasUnsavedState else {
            isFinished.store(savedNote.withLock { $0 } == note.current, ordering: .relaxed)
            return nil
        }
        // Counter rights may wait days for an absent server, so only every 25th tick checks them.
        let isDue: Bool = ticks.wrappingAdd(1, ordering: .relaxed).oldValue.isMultiple(of: 25)
        guard isDue || scopes.isNewOrRestored || !scopes.unconfirmed.isEmpty || hasUnsavedState,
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
        if try isOnlyHolder(of: NamespacePolicy.scope) { return true }
        // Matching a neighbour proves little if its database is new too. So an edge server that
        // still has unconfirmed scopes must also match the centre.
        return peers.areEnough && (isCentral || scopes.unconfirmed.isEmpty || peers.includeCentre)
    }

    /// Ends the wait for the scopes that no peer can store. Nil stands for all counter scopes.
    private func confirmUnsharedScopes() throws {
        for scope in scopes.unconfirmed where try isOnlyHolder(of: scope) { scopes.confirm(scope) }
        let directory: RightsDirectory = store.rights.directory
        guard isCentral, directory.isCatchingUp else { return }
        if try isOnlyHolder(of: NamespacePolicy.scope) { return store.rights.confirm(nil) }
        for scope in try store.rights.counterScopes(of: store.appSite)
        where try directory.isCatchingUp(on: scope) && isOnlyHolder(of: scope) {
            store.rights.confirm([scope])
        }
    }

    /// Whether no other server can store a scope. The centre stores those of every site.
    private func isOnlyHolder(of scope: Scope) throws -> Bool {
        guard isCentral else { return false }
        let own = store.identity.certificate.node
        let isShared = try store.certificates.latest().contains {
            $0.node != own && $0.allows(.read, scope) && !store.revoked.contains($0)
        }
        if isShared { return false }
        // A database without policies has not learnt of the other servers yet.
        if try scopes.hasPolicies() { return true }
        return try !hasConfiguredSeeds && store.identity.seeds.isEmpty
            && store.peers.addresses().isEmpty
    }

    /// On a first start the marker also waits for the counters, so that its removal means "ready".
    private var needsMarker: Bool {
        isMarked.load(ordering: .relaxed) && store.rights.directory.isFirstStart
            ? isBehind : scopes.isNewOrRestored
    }

    private var hasUnsavedState: Bool {
        store.suspension == nil
            && (savedNote.withLock { $0 } != note.current
                || needsMarker != isMarked.load(ordering: .relaxed))
    }

    /// Brings the marker and the counter state up to date. This blocks on the disk.
    func save() throws {
        guard hasUnsavedState else { return }
        try saving.withLock { _ in
            let isNeeded: Bool = needsMarker
            if isNeeded, !isMarked.load(ordering: .relaxed) {
                try marker.write(Self.beganEmpty)
                isMarked.store(true, ordering: .relaxed)
            }
            let value: [UInt8] = note.current
            if savedNote.withLock({ $0 }) != value { try note.write(value) }
            savedNote.withLock { $0 = value }
            if !isNeeded, try marker.read() != nil { try marker.remove() }
            isMarked.store(isNeeded, ordering: .relaxed)
        }
    }
}

/// The linked servers that were seen to store nothing more than this one.
package struct SyncedPeers: Sendable {
    /// True if a server of this site is in sync, or if every linked server is.
    package let areEnough: Bool
    let includeCentre: Bool

    package init(_ peers: [PeerStatus], exchanges: [NodeID: PeerSyncState], site: String) {
        let synced: [Ticket] = peers.filter { exchanges[$0.certificate.node]?.lastInSync != nil }
            .map(\.certificate.ticket)
        areEnough =
            !synced.isEmpty && synced.count == peers.count || synced.contains { $0.site == site }
        includeCentre = synced.contains(where: \.isCentral)
    }
}
