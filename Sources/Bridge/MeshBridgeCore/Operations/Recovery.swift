// SPDX-License-Identifier: Apache-2.0

/// Decides when a connector has recovered from a failure, and how long it waits between attempts.
///
/// A connector can start well and then fail at the same point every time, so a start proves little.
package struct Recovery: Sendable {
    package enum Evidence: Sendable {
        /// The connector has done work that a failure would make it repeat, as in a snapshot.
        case working
        /// The other end has answered, and nothing is waiting.
        case idle
        /// The checkpoint has advanced.
        case advanced
    }

    private var backoff: Backoff = Backoff()
    private var failure: String?
    /// Whether the connector has already seemed to run, and failed without having advanced.
    private var hasRelapsed: Bool = false
    private var isWorking: Bool = false
    private var idleSince: Duration?

    package init() {}

    /// Returns the delay before the next attempt.
    package mutating func fail(_ reason: String, jitter: Double) -> Duration {
        if isWorking || (idleSince != nil && failure != nil) { hasRelapsed = true }
        failure = reason
        isWorking = false
        idleSince = nil
        return backoff.next(jitter: jitter)
    }

    /// Returns the failure that the status must still show, if any. `now` is monotonic.
    package mutating func observe(_ evidence: Evidence, at now: Duration) -> String? {
        isWorking = evidence == .working
        idleSince = evidence == .idle ? idleSince ?? now : nil
        // An idle connector may have no checkpoint to advance, so lasting idleness must suffice.
        let hasLasted: Bool = idleSince.map { now - $0 >= Backoff.longest } ?? false
        if evidence == .advanced || hasLasted { self = Recovery() }
        return hasRelapsed ? failure : nil
    }
}
