// SPDX-License-Identifier: Apache-2.0

internal import MeshStore

/// What the holder knows about its lease.
struct LeaseState {
    /// Its token is empty until the lease has been taken.
    var row: LeaseRow
    /// As of the last transaction that is known to have committed.
    var counter: CommitCounter = CommitCounter()
    /// When the last successful renewal was sent.
    var renewedAt = ContinuousClock.now
    /// Why the last attempt to write failed, until a renewal succeeds.
    var outage: PostgresFailure?
    /// Why this process must never write again.
    var lossReason: String?
    var failureCount = 0
    var isClosed = false

    func availability(lease: Duration, now: ContinuousClock.Instant) -> Availability {
        if let lossReason { return .lost(lossReason) }
        if now - renewedAt > lease {
            return .expired(outage?.message ?? "the lease was not renewed in time")
        }
        return outage.map { .interrupted($0.message) } ?? .available
    }

    func isRenewalDue(lease: Duration, now: ContinuousClock.Instant) -> Bool {
        now - renewedAt >= lease / 5
    }

    /// Compares the database with what this process has committed.
    ///
    /// - Parameter found: The database's commit count, or nil if the lease has another holder.
    /// - Returns: Why the process cannot continue, or nil if `found` is acceptable.
    static func lossReason(found: Int?, accepted: ClosedRange<Int>) -> String? {
        guard let found else { return "another process has taken over the lease" }
        if found < accepted.lowerBound {
            return
                "the database has lost the last \(accepted.lowerBound - found) transactions, as after a restore or the promotion of a lagging replica"
        }
        return found > accepted.upperBound
            ? "a transaction that was reported as failed has committed" : nil
    }
}
