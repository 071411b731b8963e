// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshEngine
internal import MeshMembership
internal import MeshReplication
internal import MeshStore
internal import MeshTrust
internal import Synchronization

extension MeshNode {
    /// After so long since the start a server serves what it has, though no neighbour has shown it
    /// that it lacks nothing.
    private static let patience = Duration.seconds(60)

    /// Why apps had better use another server now; nil if nothing speaks against this one.
    package func obstacle() async -> String? {
        if store.revocations.isRevoked(certificate) {
            return "this server was revoked and accepts no writes"
        }
        if let suspension = store.suspension { return "\(suspension)" }
        if diskMonitor.lacksDescriptors { return "the server has no file descriptors left" }
        if let corruption = storage.corruption {
            return "the database is corrupt: \(corruption.cause)"
        }
        if let refusal = store.writeRefusal { return "\(refusal)" }
        if store.statistics.isDiskFull.load(ordering: .relaxed) {
            return "the disk is full, so writes fail"
        }
        guard store.accessScopes.mayAcceptTokens(uptime: uptime) else {
            return "the server is still catching up on tokens and revocations"
        }
        if await fleet.monitor.hasExpiredCertificate() {
            return "the TLS certificate has expired, so clients reject it"
        }
        let neighbours = await neighbours().linked
        guard uptime < Self.patience || storage.journal.awaitsRefill, !neighbours.isEmpty else {
            return nil
        }
        let exchanges = await snapshot().exchanges
        let hasCaughtUp = neighbours.contains { exchanges[$0]?.inStep != nil }
        return hasCaughtUp
            ? nil : "the server is still catching up with the other servers of its site"
    }

    /// Rebuilds of the database that are unfinished or lost writes.
    package var storageWarnings: [String] { storage.journal.warnings }

    /// Whether a key that is absent from `scope` may only be waiting for a peer to resend it.
    package func isRepairing(_ scope: Scope) throws -> Bool {
        try store.repairs.isRepairing(scope)
    }
}
