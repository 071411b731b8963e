// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// Sends the dead letters that an operator has asked to replay.
actor EventReplayer {
    /// Ends this round of replays, and keeps the remaining requests so that they stay in order.
    private struct Postponed: Error {}

    private let connection: SinkConnection
    private let letters: SinkDeadLetters
    private let progress: ProgressStore
    private let mesh: MeshSession
    private let monitor: Monitor
    private var pacer = SendPacer()
    private var notBefore = ContinuousClock.now

    init(
        _ connection: SinkConnection, letters: SinkDeadLetters, progress: ProgressStore,
        mesh: MeshSession, monitor: Monitor
    ) {
        self.connection = connection
        self.letters = letters
        self.progress = progress
        self.mesh = mesh
        self.monitor = monitor
    }

    func serveRequests(_ planner: DeliveryPlanner) async throws {
        guard !monitor.isPaused, ContinuousClock.now >= notBefore else {
            return await letters.maintain()
        }
        do {
            try await letters.store.serve { event, _ in
                try await self.replay(event, planner: planner)
            }
            monitor.setWarning("replay", nil)
        } catch is Postponed {}
    }

    /// Returns nil if the dead letter can be removed, or else the reason for keeping it.
    private func replay(_ event: FeedEvent, planner: DeliveryPlanner) async throws -> String? {
        switch EventReplay(event, current: try await current(event), nowMs: WallClock.milliseconds)
        {
        case .keep(let reason): return reason
        case .drop(let reason):
            Log.info(monitor.name, "dropped the dead letter \(event.letterID): \(reason)")
        case .deliver(let events):
            for event in events {
                if let refusal = try await send(planner.delivery(replaying: event)) {
                    return refusal
                }
            }
            try await letters.erasureReceipts.markDelivered(event)
        }
        return nil
    }

    private func current(_ event: FeedEvent) async throws -> EventReplay.Current {
        if let key = event.key,
            let value = try await mesh.value(key, in: event.namespace, site: event.site)
        {
            return .value(etag: value.etag)
        }
        return .nothing(hasRetention: try await mesh.policy(of: event.namespace)?.retain != nil)
    }

    private func send(_ delivery: Delivery) async throws -> String? {
        let (report, failure) = await connection.send([delivery])
        if let failure, connection.isCheckpointing || failure is Standby {
            // Let new events go first after reconnecting, in case this dead letter always fails.
            _ = postpone(describe(failure), retryAfter: .seconds(5))
            throw failure
        }
        try await progress.commit()
        switch report.outcomes.first ?? nil {
        case .confirmed:
            pacer.speedUp(after: 1)
            return nil
        case .refused(let reason), .halted(let reason): return reason
        case .deferred(let reason, let delay): throw postpone(reason, retryAfter: delay ?? .zero)
        case nil: throw postpone(failure.map(describe) ?? "no response", retryAfter: .zero)
        }
    }

    private func postpone(_ reason: String, retryAfter: Duration) -> Postponed {
        notBefore = .now + pacer.slowDown(confirmed: 0, retryAfter: retryAfter, jitter: 1)
        monitor.setWarning("replay", "a replay is waiting: \(reason)")
        return Postponed()
    }
}
