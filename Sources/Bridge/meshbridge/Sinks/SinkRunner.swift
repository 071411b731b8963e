// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore

/// Delivers the change feed to one sink, a batch at a time. The feed position advances only when
/// the target has confirmed every event of the batch, apart from events set aside as dead letters.
///
/// If the target fails, the runner keeps the feed connected and retries the batch. A checkpointing
/// sink stores the feed position in the target, and restarts from the stored position instead. If
/// the feed fails, the runner finishes the current batch first.
///
/// A `Standby` error means that another bridge process holds the lock on the target.
final class SinkRunner: Sendable {
    /// During a reset, the feed sends all current records again.
    private static let resetWarning =
        "a reset was interrupted and starts again; if this lasts, the target is too slow or "
        + "unreliable for a reset of this size"

    private let namespaces: [String]
    private let skippedOrigins: Set<String>
    private let mesh: MeshSession
    private let monitor: Monitor
    private let feed: SinkFeed
    private let connection: SinkConnection
    private let positions: ProgressStore
    private let destinations: DestinationStore
    private let deadLetters: SinkDeadLetters
    private let dispatcher: SinkDispatcher
    private let replayer: EventReplayer
    private let lag: LagMeter

    init(
        _ sink: any Sink, filter: FeedFilter, destination: SinkDestination,
        skippedOrigins: Set<String>, mesh: MeshSession, monitor: Monitor
    ) {
        namespaces = filter.namespaces
        self.skippedOrigins = skippedOrigins
        self.mesh = mesh
        self.monitor = monitor
        feed = SinkFeed(mesh: mesh, monitor: monitor)
        connection = SinkConnection(sink, monitor: monitor)
        positions = ProgressStore(
            filter: filter, destination: destination, connection: connection, mesh: mesh,
            monitor: monitor)
        destinations = DestinationStore(destination: destination, mesh: mesh, monitor: monitor)
        lag = LagMeter(progress: positions, mesh: mesh, monitor: monitor)
        deadLetters = SinkDeadLetters(filter: filter, mesh: mesh, monitor: monitor)
        dispatcher = SinkDispatcher(
            connection, deadLetters: deadLetters, progress: positions,
            erasures: RecentErasures(filter: filter, mesh: mesh, monitor: monitor),
            monitor: monitor)
        replayer = EventReplayer(
            connection, letters: deadLetters, progress: positions, mesh: mesh, monitor: monitor)
    }

    func run() async throws {
        try await withThrowingTaskGroup { group in
            defer { group.cancelAll() }
            group.addTask { await self.lag.run() }
            // Reports to the mesh which erasures (permanent removals) the target has applied.
            group.addTask { await self.deadLetters.erasureReceipts.run() }
            try await monitor.retrying {
                do { try await attempt() } catch {
                    lag.setCaughtUp(false)
                    if error is Standby {
                        await positions.forget()
                        monitor.setWarning("reset", nil)
                        monitor.setWarning(Monitor.progressTopic, nil)
                    }
                    // The current task may have been cancelled, so clean up in a new task.
                    await Task {
                        await positions.save()
                        await connection.close()
                    }.value
                    throw error
                }
            }
        }
    }

    private func attempt() async throws {
        try await mesh.require(namespaces)
        try await positions.prepare()
        try await deadLetters.store.load()
        try await dispatcher.connect()
        // If the sink has moved, remember the old target, which later erasures must still reach.
        try await destinations.record()
        try await positions.load()
        // `feed.follow` returns when it has to reconnect, so repeat it from the current position.
        while let start = await positions.current {
            deadLetters.erasureReceipts.load(start.progress)
            var planner = DeliveryPlanner(skippedOrigins: skippedOrigins)
            var hasDeliveredBatch = false
            defer {
                if planner.isResetting, !Task.isCancelled {
                    monitor.setWarning("reset", Self.resetWarning)
                }
            }
            try await feed.follow(from: start) { batch, buffer in
                // `batch.progress` is nil if the feed has sent nothing since the previous batch.
                if batch.progress != nil {
                    try await deliver(batch, from: buffer, planner: &planner)
                    hasDeliveredBatch = true
                }
                await positions.saveIfDue()
                try await retryingInPlace {
                    if batch.events.isEmpty { try await dispatcher.idle() }
                    try await replayer.serveRequests(planner)
                }
                if hasDeliveredBatch, batch.progress == nil { monitor.markRunning(.idle) }
            }
        }
    }

    private func deliver(
        _ batch: PageBatch, from buffer: PageBuffer, planner: inout DeliveryPlanner
    ) async throws {
        var batch = batch
        let deliveries = try await plan(batch, with: &planner)
        var count = deliveries.count
        if count > 0 {
            lag.setCaughtUp(false)
            await positions.saveIfDue(beforeSending: count)
            await dispatcher.load(deliveries)
            // Repeated refusals pause the dispatcher, and `drain` then returns false. Supply later
            // events, so that the dispatcher can test whether the target accepts any event at all.
            while try await !drain(planner) {
                let later = buffer.take()
                let more = try await plan(later, with: &planner)
                await dispatcher.append(more, removals: Removals(planner.removals))
                batch.extendProgress(through: later)
                count += more.count
            }
        }
        try await finish(batch, events: count, isResetting: planner.isResetting)
    }

    private func plan(_ batch: PageBatch, with planner: inout DeliveryPlanner) async throws
        -> [Delivery]
    {
        let deliveries = planner.deliveries(for: batch.events)
        // Data that this batch erases or retracts must not survive in dead letters.
        for removal in planner.removals {
            try await retryingInPlace { try await deadLetters.store.erase(removal) }
        }
        return deliveries
    }

    private func drain(_ planner: DeliveryPlanner) async throws -> Bool {
        var isDone = false
        try await retryingInPlace {
            // A full dead letter store blocks the batch. An operator can make room by asking to
            // resend or discard dead letters, so handle such requests first.
            if await deadLetters.takeLimitReached() { try await replayer.serveRequests(planner) }
            isDone = try await dispatcher.drain()
        }
        return isDone
    }

    private func finish(_ batch: PageBatch, events: Int, isResetting: Bool) async throws {
        guard let update = batch.progress else { return }
        if let gap = batch.gap { try await retryingInPlace { try await monitor.reportGap(gap) } }
        try await positions.advance(by: update, events: events, isCaughtUp: batch.isCaughtUp)
        if events > 0 { try await retryingInPlace { try await dispatcher.finishBatch() } }
        deadLetters.erasureReceipts.advance(by: update)
        lag.setCaughtUp(batch.isCaughtUp)
        if batch.isCaughtUp { monitor.setWarning("reset", nil) }
        monitor.setMissing(batch.missing)
        // Any failure of a checkpointing sink restarts a reset.
        let hasAdvanced: Bool = events > 0 && !(isResetting && connection.isCheckpointing)
        let activity: Recovery.Evidence = batch.isCaughtUp ? .idle : .working
        monitor.markRunning(hasAdvanced ? .advanced : activity, events: events)
    }

    /// Retries `work` while the feed stays connected, because reconnecting would restart a reset.
    /// A `Standby` error must not be retried here, so the closure returns that error as a value.
    private func retryingInPlace(_ work: () async throws -> Void) async throws {
        if connection.isCheckpointing { return try await work() }
        let standby: Standby? = try await monitor.retrying {
            do { try await work() } catch let standby as Standby { return standby } catch {
                lag.setCaughtUp(false)
                await positions.saveIfDue()
                await deadLetters.maintain()
                throw error
            }
            return nil
        }
        if let standby { throw standby }
    }
}
