// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshRules
internal import MeshStore
internal import MeshTrust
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
    ///
    /// - Parameter includingConnections: false to ignore faults that only keep new clients out.
    func unreadyReason(includingConnections: Bool = true) async -> String? {
        if store.revoked.contains(store.fleetConfig.certificate) {
            let expulsion = Task(executorPreference: store.readers) {
                RotationExpulsion.find(in: store)
            }
            return await expulsion.value?.description
                ?? "this server was revoked and accepts no writes"
        }
        if let suspension = store.suspension { return "\(suspension)" }
        if includingConnections, disk.lacksDescriptors {
            return "the server has no file descriptors left"
        }
        if let corruption = storage.corruption {
            return "the database is corrupt: \(corruption.cause)"
        }
        if let refusal = store.writeRefusal { return "\(refusal)" }
        if store.statistics.isDiskFull.load(ordering: .relaxed) {
            return "the disk is full, so writes fail"
        }
        let firstFill: FirstFill = store.firstFill
        guard firstFill.isOver else {
            return firstFill.hasMetCentre || store.identity.certificate.ticket.isCentral
                ? "the server is still receiving its records for the first time"
                : "the server has never reached the centre; connect it, or see 'meshctl help bundle'"
        }
        guard store.accessScopes.mayAcceptTokens(uptime: clock.uptime) else {
            return "the server is still catching up on tokens and revocations"
        }
        if includingConnections, await health.hasExpiredCertificate() {
            return "the TLS certificate has expired, so clients reject it"
        }
        return await isCatchingUp()
            ? "the server is still catching up with the other servers of its site" : nil
    }

    /// Whether a linked neighbour may have records that this server has lost, or missed while it
    /// was off. A server that is cut off serves what it has.
    private func isCatchingUp() async -> Bool {
        let neighbours: Neighbours = await engine.neighbours()
        if neighbours.linked.isEmpty { return false }
        if storage.recoveryStatus.awaitsRefill { return true }
        // The gateway does not wait, or a backlog after a power cut would leave no server ready.
        guard clock.uptime < Self.catchUpTimeout, !neighbours.isOwnGateway else { return false }
        let states: [NodeID: PeerSyncState] = await engine.snapshot().syncStates
        return neighbours.linked.allSatisfy { states[$0]?.lastInSync == nil }
    }
}
