// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// A sink's dead letters. If the target refuses an erasure (the permanent removal of records), this
/// also records the refusal, so that the erasure is not reported as complete.
actor SinkDeadLetters {
    private static let maintenanceInterval = Duration.seconds(2)

    let store: DeadLetters<FeedEvent>
    let erasureReceipts: ErasureReceipts
    private let monitor: Monitor
    private var nextMaintenance = ContinuousClock.now
    private var isFull = false

    init(filter: FeedFilter, mesh: MeshSession, monitor: Monitor) {
        store = DeadLetters<FeedEvent>(mesh: mesh, monitor: monitor, ack: nil) {
            DeadLetterChange($0)
        }
        erasureReceipts = ErasureReceipts(filter: filter, mesh: mesh, monitor: monitor)
        self.monitor = monitor
    }

    func add(_ delivery: Delivery, reason: String) async throws {
        let event = delivery.event
        try await erasureReceipts.markRefused(event)
        do {
            try await store.add(
                event, id: event.letterID, subject: delivery.partitionKey, reason: reason)
        } catch {
            isFull = error is DeadLettersFull
            throw error
        }
    }

    /// Returns whether the last failed `add` hit the dead letter limit, and clears that flag.
    func takeLimitReached() -> Bool { exchange(&isFull, with: false) }

    func containsAll(_ deliveries: [Delivery]) async -> Bool {
        for delivery in deliveries where await !store.contains(delivery.event.letterID) {
            return false
        }
        return true
    }

    /// Removes discarded and erased dead letters while the sink cannot send.
    func maintain() async {
        let began = ContinuousClock.now
        guard began >= nextMaintenance else { return }
        do {
            try await store.load()
            // Listing many dead letters is slow, so the interval grows with the time taken.
            nextMaintenance = .now + Self.maintenanceInterval + began.duration(to: .now) * 20
        } catch {
            guard !Task.isCancelled else { return }
            Log.warning(monitor.name, "cannot read the dead letters: \(describe(error))")
            nextMaintenance = .now + .seconds(30)
        }
    }
}

extension FeedEvent {
    var letterID: String { Fingerprint.of([id, "\(type)"]) }
}
