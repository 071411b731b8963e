// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient
import Synchronization

/// The state, lag and counters of one connector.
final class Monitor: Sendable {
    private static let standbyInterval = Duration.seconds(2)

    struct Reading {
        var status: ConnectorStatus
        var events: UInt64 = 0
        var failures: UInt64 = 0
        /// False until the first attempt to connect has ended.
        var hasStarted = false
        var isLagKnown = false
        /// Why the feed lacks some sites.
        fileprivate var gap: String?
        fileprivate var oldest: ContinuousClock.Instant?
    }

    let name: String
    let keys: ConnectorKeys
    private let state: Mutex<Reading>

    init(_ status: ConnectorStatus) {
        name = status.connector
        keys = ConnectorKeys(bridge: status.bridge, connector: status.connector)
        state = Mutex(Reading(status: status))
    }

    var reading: Reading {
        var reading = state.withLock { $0 }
        let age = reading.oldest.map { (ContinuousClock.now - $0) / .milliseconds(1) } ?? 0
        reading.status.lagSeconds = age.rounded() / 1000
        return reading
    }

    func markRunning(events: Int = 0) {
        state.withLock { $0.events += UInt64(events) }
        let gap = state.withLock(\.gap)
        enter(gap == nil ? .running : .retrying, error: gap)
    }

    /// A sink that delivers only some partitions' events counts as retrying.
    func setMissing(_ ranges: [MissingRange]) { state.withLock { $0.gap = ranges.first?.message } }

    func setLag(events: UInt64, age: Duration?) {
        state.withLock {
            ($0.status.lagEvents, $0.oldest, $0.isLagKnown) = (events, age.map { .now - $0 }, true)
        }
    }

    func setDeadLetters(_ count: Int) { state.withLock { $0.status.deadLetters = count } }

    /// Repeats `attempt` with back-off until it returns. Throws only on cancellation.
    func retrying<Value>(_ attempt: () async throws -> Value) async throws -> Value {
        var backoff = Backoff()
        while true {
            do { return try await attempt() } catch is Standby {
                setLag(events: 0, age: nil)
                enter(.standby, error: nil)
                try await Task.sleep(for: Self.standbyInterval)
            } catch {
                try Task.checkCancellation()
                if reading.status.state == .running { backoff = Backoff() }
                state.withLock { $0.failures += 1 }
                enter(.retrying, error: describe(error))
                try await Task.sleep(for: backoff.next(jitter: .random(in: 0...1)))
            }
        }
    }

    /// Logs a change of state or cause, but not its repetition.
    private func enter(_ next: ConnectorStatus.State, error: String?) {
        let isChange = state.withLock { now in
            defer { (now.status.state, now.status.error, now.hasStarted) = (next, error, true) }
            return now.status.state != next || now.status.error != error
        }
        guard isChange else { return }
        if let error { Log.warning(name, "retrying: \(error)") } else { Log.info(name, "\(next)") }
    }
}
