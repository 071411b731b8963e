// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The health check of a release that was just activated, with its retries.
struct ReleaseProbe: Sendable {
    enum Verdict {
        case passed
        /// Every attempt ran and failed.
        case failed
        /// Some attempts could not run, so all are repeated later.
        case postponed
        case undecided
    }

    private static let attemptsMax = 5
    private static let retryDelay = Duration.seconds(1)
    private static let postponement = Duration.seconds(60)

    private(set) var isPostponed = false
    /// The run whose outcome is awaited. Outcomes of other runs belong to an earlier release.
    private var run: UInt64?
    private var nextRun: Instant?
    private var attempts = 0
    private var failures = 0

    /// Starts a run if one is due, and returns whether it did.
    mutating func start(run: UInt64, at now: Instant) -> Bool {
        guard self.run == nil, (nextRun ?? now) <= now else { return false }
        self.run = run
        return true
    }

    mutating func finish(run: UInt64, _ outcome: ProbeOutcome, at now: Instant) -> Verdict {
        guard self.run == run else { return .undecided }
        self.run = nil
        if outcome == .passed { return .passed }
        attempts += 1
        if outcome == .failed { failures += 1 }
        if failures == Self.attemptsMax { return .failed }
        guard attempts == Self.attemptsMax else {
            nextRun = now.advanced(by: Self.retryDelay)
            return .undecided
        }
        (attempts, failures, isPostponed) = (0, 0, true)
        nextRun = now.advanced(by: Self.postponement)
        return .postponed
    }
}
