// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshRules

/// Decides when the `Republisher` checks each scope for permanent records, such as erasures and
/// policies, that the logs have lost or that need copies at other sites.
struct RepublishSchedule {
    /// Sites join and leave without a commit, so every scope is checked this often.
    private static let period: Duration = .seconds(3600)
    /// How long a site waits for a central server to write a lost record again by itself.
    private static let centreDelay: Duration = .seconds(10)
    private static let lostPolicyWait: Duration = centreDelay
    private static let catchUpRetry: Duration = .seconds(2)
    /// Keeps a pass short, because it shares its thread with anti-entropy.
    private static let scopesPerPass: Int = 64

    /// For each scope and target, how many records (in insertion order) are known to be copied.
    var copiedCounts: [Scope: [RecordPlacement.Target: Int]] = [:]
    private var recheckVersion: Int = 0
    private var dueTimes: [Scope: Instant] = [:]
    /// The scopes that were due at the last sort, in order, so that a backlog is sorted only once.
    private var queue: ArraySlice<Scope> = []
    private var lostSince: [Scope: Instant] = [:]
    private var firstPassTime: Instant?
    private var nextPeriodStart: Instant?
    private var isRunning: Bool = false
    private var pendingWrites: Int = 0

    var hasScheduledScopes: Bool { !dueTimes.isEmpty }

    /// Whether a new period starts, in which case the caller adds every scope.
    mutating func startsPeriod(at now: Instant) -> Bool {
        guard nextPeriodStart.map({ $0 <= now }) ?? true else { return false }
        nextPeriodStart = now.advanced(by: Self.period)
        return true
    }

    mutating func add(_ scopes: some Sequence<Scope>, at time: Instant) {
        for scope in scopes { dueTimes[scope] = min(time, dueTimes[scope] ?? time) }
    }

    mutating func startOver(_ scopes: [Scope], at time: Instant) {
        for scope in scopes { (copiedCounts[scope], dueTimes[scope]) = (nil, time) }
    }

    /// Starts a pass over the scopes that are due; nil if there are none or a pass is running.
    ///
    /// - Parameter recheckVersion: changes whenever `copiedCounts` may be out of date.
    mutating func begin(at now: Instant, recheckVersion: Int) -> [Scope]? {
        guard !isRunning, pendingWrites == 0 else { return nil }
        if recheckVersion != self.recheckVersion {
            (self.recheckVersion, copiedCounts) = (recheckVersion, [:])
        }
        if queue.count < Self.scopesPerPass {
            let sorted: [Scope] = dueTimes.filter { $0.value <= now }
                .sorted { ($0.value, $0.key) < ($1.value, $1.key) }.map(\.key)
            queue = sorted[...]
        }
        let ready: [Scope] = Array(queue.prefix(Self.scopesPerPass))
        queue.removeFirst(ready.count)
        guard !ready.isEmpty else { return nil }
        for scope in ready { dueTimes[scope] = nil }
        (isRunning, firstPassTime) = (true, firstPassTime ?? now)
        return ready
    }

    /// The next pass waits for these writes, or it would repeat them.
    mutating func end(submitting writes: Int) { (isRunning, pendingWrites) = (false, writes) }

    mutating func writeCompleted() { pendingWrites -= 1 }

    /// Postpones a check while the database catches up, because peers may send the lost records.
    /// Returns false once the wait is over.
    ///
    /// The wait for lost policies is short. Peers cannot exchange a namespace's records without its
    /// policy, so the database cannot catch up until the policy is rewritten.
    mutating func postpone(_ scope: Scope, now: Instant) -> Bool {
        let wait: Duration =
            PermanentRecord.Kind(scope) == .policy ? Self.lostPolicyWait : Self.period
        guard now.since(firstPassTime ?? now) < wait else { return false }
        add([scope], at: now.advanced(by: Self.catchUpRetry))
        return true
    }

    /// Whether a scope has lacked records for long enough to send copies to a central server.
    mutating func maySendToCentre(_ scope: Scope, hasLostRecords: Bool, now: Instant) -> Bool {
        lostSince[scope] = hasLostRecords ? (lostSince[scope] ?? now) : nil
        guard let start = lostSince[scope]?.advanced(by: Self.centreDelay) else { return false }
        if now < start { add([scope], at: start) }
        return now >= start
    }
}
