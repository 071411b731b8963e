// SPDX-License-Identifier: Apache-2.0

/// The lease row as another process sees it. Every renewal changes it.
struct ObservedLease: Equatable, Sendable {
    static let columns: SQL = "holder, beats AS renewals, lease_seconds, term"
    /// A store that nobody has opened yet.
    static let unused = ObservedLease(holder: nil, renewals: 0, duration: .zero, term: 0)

    let holder: [UInt8]?
    let renewals: Int
    let duration: Duration
    /// How often the lease has been taken.
    let term: Int
}

extension ObservedLease {
    init(_ row: Row) {
        holder = row["holder"].value
        renewals = row["renewals"].int
        // Releases up to 0.5.0 add 2^32 to the column while they have a `HotRowOverlay`.
        duration = .seconds(Int32(clamping: row["lease_seconds"].int % (1 << 32)))
        term = row["term"].int
    }
}

/// Decides when a standby may take the lease: once the row has not changed for the lease's
/// duration. It uses only the standby's monotonic clock, so hosts need not agree on the time.
struct LeaseWatch {
    /// Lets a holder that restarts for new settings or keys take its lease back first.
    private static let releaseGrace = Duration.seconds(2)

    private var last: (observed: ObservedLease, since: ContinuousClock.Instant)?
    private var hasSeenHolder = false

    mutating func mayTake(_ observed: ObservedLease, at now: ContinuousClock.Instant) -> Bool {
        let since = last.flatMap { $0.observed == observed ? $0.since : nil } ?? now
        last = (observed, since)
        guard observed.holder != nil else {
            return !hasSeenHolder || now - since >= Self.releaseGrace
        }
        hasSeenHolder = true
        return now - since >= observed.duration
    }

    /// Starts over after an outage, during which the holder could not renew either.
    mutating func reset() { last = nil }
}
