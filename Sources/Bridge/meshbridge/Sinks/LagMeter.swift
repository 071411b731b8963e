// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient
import Synchronization

/// Periodically measures a sink's backlog in the change feed, including events that the server
/// holds back (see `delayReason`).
final class LagMeter: Sendable {
    private static let interval: Duration = .seconds(5)
    private static let intervalMax: Duration = .seconds(30)
    /// The pause after a slow measurement is this multiple of its duration.
    private static let pauseFactor: Int = 10
    /// A more recent event may simply be in transit, and does not count as delayed.
    private static let delayMin: Duration = .seconds(1)
    private static let delayReason: String =
        "the server delays events because it lacks records that were already delivered, as after "
        + "a restore or a failover; delivery continues when they arrive or the scope is reset"

    private struct State {
        var isCaughtUp: Bool = false
        var isDelayed: Bool = false
        var erasuresFirstSeen: ContinuousClock.Instant?
    }

    private let progress: ProgressStore
    private let mesh: MeshSession
    private let monitor: Monitor
    private let state: Mutex<State> = Mutex(State())

    init(progress: ProgressStore, mesh: MeshSession, monitor: Monitor) {
        (self.progress, self.mesh, self.monitor) = (progress, mesh, monitor)
    }

    /// Records whether the sink has delivered all that the feed has offered.
    func setCaughtUp(_ isCaughtUp: Bool) {
        state.withLock {
            $0.isCaughtUp = isCaughtUp
            guard isCaughtUp else { return }
            $0.erasuresFirstSeen = nil
            if !$0.isDelayed { monitor.setLag(events: 0, age: nil) }
        }
    }

    func run() async {
        var isFailing: Bool = false
        var pause: Duration = Self.interval
        while (try? await Task.sleep(for: pause)) != nil {
            guard let current = await progress.current else { continue }
            let began: ContinuousClock.Instant = .now
            do {
                try await measure(from: current)
                isFailing = false
                pause = began.duration(to: .now) * Self.pauseFactor
                pause = min(max(pause, Self.interval), Self.intervalMax)
            } catch {
                guard !Task.isCancelled, !exchange(&isFailing, with: true) else { continue }
                Log.warning(monitor.name, "cannot measure the lag: \(describe(error))")
            }
        }
    }

    private func measure(from current: SinkProgress) async throws {
        // Looking for delayed events is costly, and pointless while the sink itself is failing.
        let isFailing: Bool = monitor.reading.status.state != .running
        let mayBeDelayed: Bool = state.withLock { $0.isCaughtUp || $0.isDelayed || !isFailing }
        let (backlog, isDelayed): (FeedBacklog, Bool) = try await mesh.site.ask { client in
            let backlog: FeedBacklog = try await client.backlog(current.request)
            guard mayBeDelayed, (backlog.age ?? .zero) > Self.delayMin else {
                return (backlog, false)
            }
            return (backlog, try await Self.delaysEvents(client, after: current))
        }
        var erasures: UInt64 = 0
        // The backlog is worth reporting even if the erasures cannot be counted.
        defer { publish(backlog, erasures: erasures, isDelayed: isDelayed) }
        guard !state.withLock({ $0.isCaughtUp }) else { return }
        do {
            erasures = UInt64(
                try await mesh.events(of: current.pendingErasuresRequest) { $0.type == .erasure }
                    .count)
        } catch let problem as Problem where problem.mayRefuseErasures {
            // `SinkFeed` already reports this refusal as a warning.
        }
    }

    private func publish(_ backlog: FeedBacklog, erasures: UInt64, isDelayed: Bool) {
        state.withLock { state in
            state.isDelayed = isDelayed
            monitor.setDelay(isDelayed ? Self.delayReason : nil)
            guard isDelayed || !state.isCaughtUp else { return monitor.setLag(events: 0, age: nil) }
            state.erasuresFirstSeen = erasures == 0 ? nil : (state.erasuresFirstSeen ?? .now)
            let ages: [Duration?] = [backlog.age, state.erasuresFirstSeen?.duration(to: .now)]
            monitor.setLag(events: backlog.events &+ erasures, age: ages.compactMap { $0 }.max())
        }
    }

    /// Whether an old event is still in the backlog after the feed has been read to its end. This
    /// test is needed because the feed does not say that the server is holding events back.
    private static func delaysEvents(_ client: NodeClient, after start: SinkProgress) async throws
        -> Bool
    {
        let began: ContinuousClock.Instant = .now
        var (progress, request, count): (SinkProgress, FeedRequest, Int) = (start, start.request, 0)
        request.follow = false
        for try await page in try await client.feed(request) {
            progress.advance(by: page.progress, isCaughtUp: page.caughtUp)
            if page.caughtUp {
                let age: Duration = try await client.backlog(progress.request).age ?? .zero
                return age > began.duration(to: .now) + delayMin
            }
            // A sink with a whole batch to deliver reports its lag anyway.
            count += page.events.count
            if count >= PageBatch.eventsMax { break }
        }
        return false
    }
}

extension SinkProgress {
    /// Skips all records, which leaves the erasures that the sink has not delivered.
    fileprivate var pendingErasuresRequest: FeedRequest {
        var request: FeedRequest = requestWithErasures
        request.progress?.cursor = nil
        (request.follow, request.reset) = (false, false)
        request.start = .now
        return request
    }
}

extension FeedBacklog {
    fileprivate var age: Duration? { oldestMs.map { .milliseconds($0) } }
}
