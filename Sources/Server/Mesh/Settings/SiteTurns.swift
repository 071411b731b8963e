// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshMembership
internal import MeshRuntime
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Runs the `TurnQueue` for new settings, requested restarts and the installer of upgrades.
package final class SiteTurns: Sendable {
    private struct State {
        var wanted: Set<TurnRecord.Purpose> = []
        /// The uptime at which the installer's request lapses; nil if it has not called.
        var upgradeDeadline: Duration?
        /// A turn counts only once it is stored.
        var held: TurnRecord.Purpose?
        var subscription: ChangeSubscription?
    }

    /// The installer is another process, which may die while it waits or has the turn.
    private static let requestLease: Duration = .seconds(60)
    private static let upgradeLease: Duration = .seconds(20 * 60)

    private let records: StatusRecords<TurnRecord>
    private let engine: EngineHandle
    private let readiness: ReadinessCheck
    private let lifecycle: Lifecycle
    private let clock: any NodeClock
    private let state: Mutex<State> = Mutex(State())
    private var store: StoreReader { records.writer.reader }

    init(
        writer: StoreWriter, engine: EngineHandle, readiness: ReadinessCheck, lifecycle: Lifecycle,
        clock: any NodeClock
    ) {
        records = StatusRecords(writer: writer, prefix: "turn/", empty: TurnRecord())
        self.engine = engine
        self.readiness = readiness
        self.lifecycle = lifecycle
        self.clock = clock
    }

    /// Returns at once. The node stops with `needsRestart` when its turn comes.
    package func requestRestart() { want(.restart, true) }

    package func requestUpgrade() async -> TurnView {
        let isGranted: Bool = holds(.upgrade)
        if await wouldStayLocked() {
            let reason: String =
                "the server is encrypted, and no server on its LAN is up to unlock it"
            return TurnView(granted: false, reason: reason)
        }
        setUpgradeDeadline(clock.uptime + (isGranted ? Self.upgradeLease : Self.requestLease))
        let reason: String? = isGranted ? nil : "waiting for the other servers of the site"
        return TurnView(granted: isGranted, reason: reason)
    }

    package func endUpgrade() { setUpgradeDeadline(.zero) }

    func holds(_ purpose: TurnRecord.Purpose) -> Bool { state.withLock { $0.held == purpose } }

    func want(_ purpose: TurnRecord.Purpose, _ isWanted: Bool) {
        state.withLock { state -> ChangeSubscription? in
            guard state.wanted.contains(purpose) != isWanted else { return nil }
            state.wanted.formSymmetricDifference([purpose])
            return state.subscription
        }?.wake()
    }

    /// Runs until the task is cancelled. Blocks on the disk.
    func run(_ hub: ChangeHub) async {
        var queue: TurnQueue?
        await records.follow(hub, on: clock) { subscription in
            state.withLock { $0.subscription = subscription }
        } step: {
            guard store.suspension == nil else { return false }
            var isBusy: Bool = false
            await store.attempt("take turns with the site's servers") {
                var next: TurnQueue = try queue ?? resume()
                try await step(&next)
                queue = next
                isBusy = next.record.claim != nil
            }
            return isBusy
        }
    }

    private func resume() throws -> TurnQueue {
        let record: TurnRecord = try records.own
        if record.held == .upgrade {
            state.withLock { $0.upgradeDeadline = $0.upgradeDeadline ?? Self.upgradeLease }
        }
        return TurnQueue(own: store.identity.certificate.node, record: record)
    }

    private func step(_ queue: inout TurnQueue) async throws {
        let uptime: Duration = clock.uptime
        let wanted: Set<TurnRecord.Purpose> = state.withLock { state in
            let wanted = state.wanted.union(
                uptime < state.upgradeDeadline ?? .zero ? [.upgrade] : [])
            if state.held.map(wanted.contains) == false { state.held = nil }
            return wanted
        }
        let isIdle: Bool = wanted.isEmpty && queue.record.claim == nil
        if isIdle, try !records.mayContain(where: { $0.claim != nil }) { return }
        var neighbours: [NodeID: TurnRecord] = [:]
        let snapshot: NodeSnapshot = await engine.snapshot()
        // The snapshot of a stopping node is empty, as if the site had no other server.
        guard snapshot.gateway != nil else { return }
        for member in snapshot.currentMembers where member.site == store.site {
            neighbours[member.node] = try records.value(of: member.node, at: member.site)
        }
        var isBack: Bool = uptime >= SettingsTrial.timeout
        if !isBack, uptime >= SettingsTrial.durationMin {
            isBack = await readiness.unreadyReason() == nil
        }
        queue.step(wanted: wanted, neighbours: neighbours, isBack: isBack, now: clock.now)
        try await records.publish(queue.record)
        let held: TurnRecord.Purpose? = queue.record.held
        state.withLock { $0.held = held }
        if held == .restart, wanted.contains(.restart) { lifecycle.requestRestart() }
    }

    private func setUpgradeDeadline(_ deadline: Duration) {
        state.withLock { state -> ChangeSubscription? in
            state.upgradeDeadline = deadline
            return state.subscription
        }?.wake()
    }

    /// Only an upgrade ends the process. The other restarts pass the encryption key on.
    private func wouldStayLocked() async -> Bool {
        guard store.cipher != nil else { return false }
        let snapshot: NodeSnapshot = await engine.snapshot()
        return snapshot.keyHolders?.count ?? 0 == 0
            || !snapshot.peers.contains {
                $0.certificate.ticket.site == store.site && $0.origin.isOnDiscoveryLAN
                    && !snapshot.overdue.contains($0.certificate.node)
            }
    }
}
