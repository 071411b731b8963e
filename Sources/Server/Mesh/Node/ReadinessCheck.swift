// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshStore
internal import Synchronization

/// Decides whether applications should use this server.
struct ReadinessCheck: Sendable {
    /// After this uptime a server serves what it has, even if it is not in sync with a neighbour.
    private static let catchUpTimeout: Duration = .seconds(60)

    let storage: any StorageMaintenance
    let store: StoreReader
    let disk: DiskMonitor
    let health: HealthMonitor
    let engine: EngineHandle
    let clock: any NodeClock

    /// Why applications should use another server; nil if this one is ready.
    func unreadyReason() async -> String? {
        if store.revoked.contains(store.fleetConfig.certificate) {
            let expulsion = Task(executorPreference: store.readers) {
                RotationExpulsion.find(in: store)
            }
            return await expulsion.value?.description
                ?? "this server was revoked and accepts no writes"
        }
        if let suspension = store.suspension { return "\(suspension)" }
        if disk.lacksDescriptors { return "the server has no file descriptors left" }
        if let corruption = storage.corruption {
            return "the database is corrupt: \(corruption.cause)"
        }
        if let refusal = store.writeRefusal { return "\(refusal)" }
        if store.statistics.isDiskFull.load(ordering: .relaxed) {
            return "the disk is full, so writes fail"
        }
        guard store.accessScopes.mayAcceptTokens(uptime: clock.uptime) else {
            return "the server is still catching up on tokens and revocations"
        }
        if await health.hasExpiredCertificate() {
            return "the TLS certificate has expired, so clients reject it"
        }
        return await isCatchingUp()
            ? "the server is still catching up with the other servers of its site" : nil
    }

    /// Whether this server has yet to be in sync with any linked neighbour. The timeout does not
    /// apply while peers may still supply records that a database rebuild lost (`awaitsRefill`).
    private func isCatchingUp() async -> Bool {
        let neighbours: Set<NodeID> = await engine.neighbours().linked
        guard clock.uptime < Self.catchUpTimeout || storage.recoveryStatus.awaitsRefill,
            !neighbours.isEmpty
        else { return false }
        let states: [NodeID: PeerSyncState] = await engine.snapshot().syncStates
        return neighbours.allSatisfy { states[$0]?.lastInSync == nil }
    }
}
