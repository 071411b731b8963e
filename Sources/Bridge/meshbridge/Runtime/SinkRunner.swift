// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient
import Synchronization

/// Delivers the feed to one sink. After any failure it starts again from the stored progress.
final class SinkRunner: Sendable {
    private static let ledgerInterval = Duration.seconds(2)
    private static let lagInterval = Duration.seconds(5)
    /// How often a cursor is stored when nothing else has moved.
    private static let cursorInterval = Duration.seconds(600)

    private struct State {
        /// Nil until it is loaded.
        var progress: SinkProgress?
        var savedAt = ContinuousClock.now
        var isCaughtUp = false
    }

    private let sink: any Sink
    private let filter: FeedFilter
    private let skippedOrigins: Set<String>
    private let mesh: MeshSession
    private let monitor: Monitor
    private let deadLetters: DeadLetters<FeedEvent>
    /// Nil for a sink that keeps its progress itself.
    private let ledger: MeshLedger?
    private let state = Mutex(State())

    init(
        _ sink: any Sink, filter: FeedFilter, skippedOrigins: Set<String>, mesh: MeshSession,
        monitor: Monitor
    ) {
        self.sink = sink
        self.filter = filter
        self.skippedOrigins = skippedOrigins
        self.mesh = mesh
        self.monitor = monitor
        deadLetters = DeadLetters(mesh: mesh, monitor: monitor, ack: nil)
        ledger = sink is any CheckpointingSink ? nil : MeshLedger(mesh: mesh, keys: monitor.keys)
    }

    func run() async throws {
        try await withThrowingTaskGroup { group in
            group.addTask { await self.measureLag() }
            if let ledger { group.addTask { await self.maintain(ledger) } }
            try await monitor.retrying {
                do { try await attempt() } catch {
                    state.withLock {
                        $0.isCaughtUp = false
                        if error is Standby { $0.progress = nil }
                    }
                    await sink.close()
                    throw error
                }
            }
        }
    }

    private func attempt() async throws {
        try await mesh.require(filter.namespaces)
        try await deadLetters.load()
        if let ledger, state.withLock({ $0.progress == nil }) {
            resume(from: try await ledger.load())
        }
        try await sink.open()
        if let sink = sink as? any CheckpointingSink { resume(from: try await sink.loadProgress()) }
        guard let request = state.withLock(\.progress?.request) else { return }
        var planner = DeliveryPlanner(skippedOrigins: skippedOrigins)
        try await PageBuffer.follow(request, at: mesh.site) { batch in
            if let update = batch.progress {
                monitor.setMissing(batch.missing)
                let deliveries = planner.deliveries(for: batch.events)
                try await deliver(deliveries, update: update, isCaughtUp: batch.isCaughtUp)
            } else {
                try await sink.keepAlive()
            }
            try await deadLetters.serveRequests { [planner] in try await replay($0, planner) }
        }
    }

    private func resume(from progress: FeedProgress) {
        state.withLock { $0.progress = SinkProgress(progress, filter: filter) }
    }

    private func deliver(_ deliveries: [Delivery], update: FeedProgressUpdate, isCaughtUp: Bool)
        async throws
    {
        if !deliveries.isEmpty {
            state.withLock { $0.isCaughtUp = false }
            for rejection in try await sink.write(deliveries) {
                let delivery = rejection.delivery
                try await deadLetters.add(
                    delivery.event,
                    id: Fingerprint.of([delivery.event.id, "\(delivery.event.type)"]),
                    subject: delivery.partitionKey, reason: rejection.reason)
            }
        }
        state.withLock { $0.progress?.advance(by: update, isCaughtUp: isCaughtUp) }
        try await commit(afterWrite: !deliveries.isEmpty)
        state.withLock { state in
            state.isCaughtUp = isCaughtUp
            if isCaughtUp { monitor.setLag(events: 0, age: nil) }
        }
        monitor.markRunning(events: deliveries.count)
    }

    private func commit(afterWrite: Bool) async throws {
        guard let sink = sink as? any CheckpointingSink,
            let (update, progress) = takeUnsaved(always: afterWrite)
        else { return }
        try await sink.commit(update, of: progress)
    }

    private func takeUnsaved(always: Bool) -> (FeedProgressUpdate, FeedProgress)? {
        state.withLock { state in
            let isDue =
                always || state.progress?.needsSaving == true
                || .now > state.savedAt + Self.cursorInterval
            guard isDue, let update = state.progress?.takeUnsaved() else { return nil }
            state.savedAt = .now
            return state.progress.map { (update, $0.progress) }
        }
    }

    /// Delivers a dead letter, unless later events have made it wrong.
    private func replay(_ event: FeedEvent, _ planner: DeliveryPlanner) async throws -> String? {
        switch event.type {
        case .reset, .complete, .expiry: return nil
        case .retraction, .erasure: break
        case .change:
            let current = try await mesh.value(
                event.key ?? "", in: event.namespace, site: event.site)
            let isCurrent =
                current.map { event.isLogEntry || $0.etag == event.etag } ?? (event.deleted == true)
            guard isCurrent else { return nil }
        }
        var planner = planner
        let rejections = try await sink.write(planner.deliveries(for: [event]))
        try await commit(afterWrite: true)
        return rejections.first?.reason
    }

    /// Stores progress beside the deliveries, so that they never wait for it.
    private func maintain(_ ledger: MeshLedger) async {
        var isFailing = false
        while (try? await Task.sleep(for: Self.ledgerInterval)) != nil {
            do {
                try await save(to: ledger)
                isFailing = false
            } catch {
                if !isFailing, !Task.isCancelled {
                    Log.warning(monitor.name, "cannot store the progress: \(describe(error))")
                }
                isFailing = true
            }
        }
        // A new task, because this one is cancelled.
        _ = await Task { try await save(to: ledger) }.result
    }

    private func save(to ledger: MeshLedger) async throws {
        guard let (update, progress) = takeUnsaved(always: false) else { return }
        do { try await ledger.save(update, of: progress) } catch {
            state.withLock { $0.progress?.restore(update) }
            throw error
        }
    }

    private func measureLag() async {
        while (try? await Task.sleep(for: Self.lagInterval)) != nil {
            guard let request = state.withLock({ $0.isCaughtUp ? nil : $0.progress?.request }),
                let backlog = try? await mesh.site.ask({ try await $0.backlog(request) })
            else { continue }
            state.withLock { state in
                guard !state.isCaughtUp else { return }
                monitor.setLag(
                    events: backlog.events, age: backlog.oldestMs.map { .milliseconds($0) })
            }
        }
    }
}
