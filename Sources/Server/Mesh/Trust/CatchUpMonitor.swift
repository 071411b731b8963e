// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Logging
internal import MeshCore
internal import MeshEngine
internal import MeshReplication
internal import MeshStore
internal import MeshTrust

/// Follows a new, restored or rebuilt database until it has caught up with the server's peers.
struct CatchUpMonitor: Sendable {
    private static let interval = Duration.milliseconds(250)
    /// The marker's content if the database began empty. A restore leaves the marker empty.
    private static let beganEmpty: [UInt8] = Array("new\n".utf8)

    let store: Store
    let configuration: MeshConfiguration
    let logger: Logger

    private var scopes: AccessScopes { store.accessScopes }
    private var isCentral: Bool { store.identity.certificate.ticket.isCentral }
    private var marker: String {
        DataDirectory.catchUpMarker(of: configuration.directory.database)
    }
    private var isMarked: Bool { FileManager.default.fileExists(atPath: marker) }

    /// Decides whether the database has to catch up. Call this before the server serves or links.
    func start() {
        // A server with a failing disk must still start. The marker alone decides then.
        scopes.start(isNewOrRestored: isMarked, isEmpty: false)
        do {
            let isEmpty = try !scopes.hasPolicies()
            let isBehind = try (isEmpty || isMarked) && !isOnlyHolder(of: NamespacePolicy.scope)
            let isNew: Bool =
                isEmpty || FileManager.default.contents(atPath: marker) == Data(Self.beganEmpty)
            scopes.start(isNewOrRestored: isBehind, isEmpty: isNew)
            try confirmUnsharedScopes()
            try setMarker(isBehind)
        } catch { report(error) }
    }

    /// Runs until the database has caught up or the task is cancelled.
    func run(_ snapshot: () async -> NodeSnapshot) async {
        var failure: String?
        while scopes.isNewOrRestored || !scopes.unconfirmed.isEmpty {
            guard (try? await Task.sleep(for: Self.interval)) != nil else { return }
            do {
                try scopes.recheck()
                try confirmUnsharedScopes()
                guard scopes.isNewOrRestored, try hasCaughtUp(await snapshot()) else { continue }
                scopes.finish()
                try setMarker(false)
            } catch {
                if failure != "\(error)" { report(error) }
                failure = "\(error)"
            }
        }
    }

    private func hasCaughtUp(_ snapshot: NodeSnapshot) throws -> Bool {
        if try isOnlyHolder(of: NamespacePolicy.scope) { return true }
        guard snapshot.hasCaughtUp(at: store.site) else { return false }
        if isCentral || scopes.unconfirmed.isEmpty { return true }
        // The neighbour that was in sync may have been new as well.
        return snapshot.peers.contains { peer in
            peer.certificate.ticket.isCentral
                && snapshot.exchanges[peer.certificate.node]?.inStep != nil
        }
    }

    private func confirmUnsharedScopes() throws {
        for scope in scopes.unconfirmed where try isOnlyHolder(of: scope) { scopes.confirm(scope) }
    }

    /// Whether no other server can hold a scope. The centre holds those of every site.
    private func isOnlyHolder(of scope: Scope) throws -> Bool {
        guard isCentral else { return false }
        let own = store.identity.certificate.node
        let isShared = try store.certificates.latest().contains {
            $0.node != own && $0.allows(.read, scope) && !store.revocations.isRevoked($0)
        }
        if isShared { return false }
        // A database without policies has not learnt of the other servers yet.
        if try scopes.hasPolicies() { return true }
        return try configuration.seeds.isEmpty && store.identity.seeds.isEmpty
            && store.peers.addresses().isEmpty
    }

    private func setMarker(_ isBehind: Bool) throws {
        guard isBehind != isMarked else { return }
        if isBehind { return try DataDirectory.write(Self.beganEmpty, to: marker, mode: 0o600) }
        try FileManager.default.removeItem(atPath: marker)
    }

    private func report(_ error: any Error) {
        logger.log(.housekeepingFailed, "Cannot track the database's catch-up with peers: \(error)")
    }
}

extension NodeSnapshot {
    /// Whether a server of this site, or else every linked server, was seen to hold nothing more.
    func hasCaughtUp(at site: String) -> Bool {
        let synced = peers.filter { exchanges[$0.certificate.node]?.inStep != nil }
        return !synced.isEmpty && synced.count == peers.count
            || synced.contains { $0.certificate.ticket.site == site }
    }
}
