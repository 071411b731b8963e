// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBridgeCore
import MeshClient
import Synchronization

/// The state, lag and counters of one connector, and operators' requests to it. The connector's
/// runner updates it, and the `StatusReporter` and the metrics page read it. A bridge process is a
/// *standby* while another bridge holds the lock on the connector's target.
final class Monitor: Sendable {
    /// The topic of the warning that a sink cannot store its progress.
    static let progressTopic: String = "progress"
    private static let standbyInterval = Duration.seconds(2)

    struct Reading {
        var condition: ConnectorCondition
        var events: UInt64 = 0
        var failures: UInt64 = 0
        /// When the mesh last accepted or refused a part of a source's batch.
        var lastProgress: ContinuousClock.Instant = .now
        /// The statuses of the site's live connectors. Only a standby reads them all.
        var site: [ConnectorStatus] = []
        /// Why the change feed omits some sites, if a shard of the centre is unavailable.
        fileprivate var missingShardReason: String?
        fileprivate var serverDelayReason: String?
        fileprivate var laggingSince: ContinuousClock.Instant?
        fileprivate var lastFailure: ContinuousClock.Instant?
        fileprivate var recovery: Recovery = Recovery()
        fileprivate var hasNewControls = false
        fileprivate var warnedNamespaces: Set<String> = []

        var status: ConnectorStatus { condition.status }
        /// False until the first attempt to connect has ended.
        var hasStarted: Bool {
            condition.reported.state != .stopped
                || (condition.role == .active && status.pausedBy != nil)
        }
    }

    let name: String
    let keys: ConnectorKeys
    private let mesh: MeshSession
    private let state: Mutex<Reading>
    private let started: ContinuousClock.Instant = .now

    init(_ status: ConnectorStatus, mesh: MeshSession) {
        name = status.connector
        keys = status.keys
        self.mesh = mesh
        state = Mutex(Reading(condition: ConnectorCondition(status)))
    }

    var reading: Reading {
        var reading = state.withLock { $0 }
        let age = reading.laggingSince.map { (ContinuousClock.now - $0) / .milliseconds(1) } ?? 0
        reading.condition.reported.lagSeconds = age.rounded() / 1000
        reading.condition.reported.updatedMs = WallClock.milliseconds
        return reading
    }

    /// These getters also confirm an operator's pause, so on true the caller must stop delivering.
    var isPaused: Bool { update { $0.confirmOperatorPause() || $0.selfPauseReason != nil } }
    var isPausedByOperator: Bool { update { $0.confirmOperatorPause() } }

    /// Lasts until `endPause`, or until an operator resumes, skips or reloads.
    func pause(_ reason: String) { update { $0.selfPauseReason = reason.truncated } }
    func endPause() { update { $0.selfPauseReason = nil } }
    func takeSkip() -> Bool { update { $0.takeSkip() } }

    /// Makes the reporter read the control records at its next tick.
    func noteNewControls() { state.withLock { $0.hasNewControls = true } }
    func takeNewControls() -> Bool { state.withLock { exchange(&$0.hasNewControls, with: false) } }

    func noteProgress() { state.withLock { $0.lastProgress = .now } }

    func countFailure() {
        state.withLock { ($0.failures, $0.lastFailure) = ($0.failures + 1, .now) }
    }

    /// Periodically counts a stall as a failure, so that alerts on the failure rate keep firing.
    func countStall() {
        let (status, last) = state.withLock { ($0.status, $0.lastFailure) }
        guard status.state == .retrying, status.pausedBy != .operator else { return }
        if let last, .now < last + Backoff.longest { return }
        countFailure()
    }

    /// Records that the source or sink has opened, so this process is not a standby. Like any
    /// other start, that does not show that it runs.
    func markConnected() {
        update { condition in
            condition.role = .active
            if condition.reported.state == .standby { condition.reported.state = .stopped }
        }
    }

    /// Reports the connector as running, if the evidence suffices and nothing holds it up.
    func markRunning(_ evidence: Recovery.Evidence?, events: Int = 0) {
        guard let evidence else { return }
        let now: Duration = .now - started
        let cause: String? = state.withLock { reading in
            reading.events += UInt64(events)
            let failure: String? = reading.recovery.observe(evidence, at: now)
            let delay: String? = reading.missingShardReason ?? reading.serverDelayReason
            return delay ?? reading.condition.reported.warnings?[Self.progressTopic] ?? failure
        }
        enter(cause == nil ? .running : .retrying, as: .active, error: cause)
    }

    /// Reports back-pressure, or a retry on an open connection.
    func markWaiting(_ reason: String) { enter(.retrying, as: .active, error: reason.truncated) }

    /// Counts a failed attempt that the runner repeats on its open connection.
    func markFailed(_ error: any Error) {
        countFailure()
        markWaiting(describe(error))
    }

    /// A sink counts as retrying while the events of some shards are unavailable.
    func setMissing(_ ranges: [MissingRange]) {
        state.withLock { $0.missingShardReason = ranges.first?.message }
    }

    /// A connector that has to wait for a server counts as retrying, from the next `markRunning`.
    func setDelay(_ reason: String?) { state.withLock { $0.serverDelayReason = reason } }

    func setLag(events: UInt64, age: Duration?) {
        state.withLock {
            $0.condition.reported.lagEvents = events
            $0.laggingSince = age.map { .now - $0 }
        }
    }

    func setSite(_ statuses: [ConnectorStatus]) { state.withLock { $0.site = statuses } }
    func setDeadLetters(_ count: Int) { update { $0.reported.deadLetters = count } }
    func setRetainedBytes(_ bytes: UInt64) { update { $0.reported.retainedBytes = bytes } }
    func setErasures(_ selection: SinkSelection) { update { $0.reported.erasures = selection } }

    /// Names the event that blocks the connector, which an operator can then skip.
    func setBlocking(_ id: String?, subject: String?) {
        let blocking = id.map { ConnectorStatus.Blocking(id: $0, subject: subject?.truncated) }
        update { $0.reported.blocking = blocking }
    }

    /// Reports a current condition that needs attention. Nil clears it.
    func setWarning(_ topic: String, _ message: String?) {
        let isNew = update { condition in
            var warnings = condition.reported.warnings ?? [:]
            let isNew = warnings[topic] == nil
            warnings[topic] = message?.truncated
            condition.reported.warnings = warnings.isEmpty ? nil : warnings
            return isNew
        }
        if isNew, let message { Log.warning(name, message) }
    }

    /// Logs the first warning about a namespace. It does not affect the connector's health.
    func logOnce(_ warning: String, about namespace: String) {
        let isFirst: Bool = state.withLock { $0.warnedNamespaces.insert(namespace).inserted }
        if isFirst { Log.warning(name, warning) }
    }

    /// Stores a report of lost data, which the status shows until an operator acknowledges it.
    func reportGap(_ message: String) async throws {
        Log.warning(name, "gap: \(message)")
        let gap = ConnectorGap(
            id: UUID().uuidString, message: message.truncated, nowMs: WallClock.milliseconds,
            after: reading.status.gap)
        try await mesh.write([.put(keys.gap, json: gap)])
        update { $0.storedGap = gap }
    }

    /// Repeats `attempt` with back-off until it returns. Throws only on cancellation.
    func retrying<Value>(_ attempt: () async throws -> Value) async throws -> Value {
        while true {
            do { return try await attempt() } catch is Standby {
                state.withLock { $0.recovery = Recovery() }
                setLag(events: 0, age: nil)
                enter(.standby, as: .standby, error: nil)
                try await Task.sleep(for: Self.standbyInterval)
            } catch {
                try Task.checkCancellation()
                let reason: String = describe(error)
                let delay: Duration = state.withLock {
                    $0.recovery.fail(reason, jitter: .random(in: 0...1))
                }
                let isStandby: Bool = reading.condition.role == .standby
                countFailure()
                enter(.retrying, as: isStandby ? .standby : .disconnected, error: reason)
                try await Task.sleep(for: delay)
            }
        }
    }

    /// Applies a change, and logs a new state or cause.
    func update<Value: Sendable>(_ change: (inout ConnectorCondition) -> Value) -> Value {
        let (old, value, new) = state.withLock { ($0.status, change(&$0.condition), $0.status) }
        guard old.state != new.state || old.error != new.error else { return value }
        if let error = new.error {
            Log.warning(name, new.pausedBy == nil ? "retrying: \(error)" : error)
        } else if new.state != .stopped {
            Log.info(name, "\(new.state)")
        }
        return value
    }

    private func enter(
        _ next: ConnectorStatus.State, as role: ConnectorCondition.Role, error: String?
    ) {
        update { ($0.reported.state, $0.role, $0.reported.error) = (next, role, error) }
    }
}

extension String {
    /// Keeps a status record small, whatever a target responds.
    fileprivate var truncated: String {
        unicodeScalars.count > 700 ? String(unicodeScalars.prefix(700)) + "…" : self
    }
}
