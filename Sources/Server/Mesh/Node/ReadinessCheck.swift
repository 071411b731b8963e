// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshRules
internal import MeshStore
internal import Synchronization

/// Decides whether applications should use this server.
struct ReadinessCheck: Sendable {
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
        let firstFill: FirstFill = store.firstFill
        guard firstFill.isOver else {
            return firstFill.hasMetCentre
                ? "the server is still receiving its records for the first time"
                : "the server has never reached the centre"
        }
        guard store.accessScopes.mayAcceptTokens(uptime: clock.uptime) else {
            return "the server is still catching up on tokens and revocations"
        }
        if await health.hasExpiredCertificate() {
            return "the TLS certificate has expired, so clients reject it"
        }
        // A rebuilt server that is cut off serves what it has.
        if storage.recoveryStatus.awaitsRefill, await !engine.neighbours().linked.isEmpty {
            return "the server is still catching up with the other servers of its site"
        }
        return nil
    }
}
