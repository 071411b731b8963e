// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Measures how fast a peer stores a backlog, from the flow-control credit that it returns.
///
/// The rate of sending would mislead, because a whole flow-control window is sent in one burst.
package struct TransferRate: Sendable {
    private typealias Sample = (records: UInt64, at: Instant)

    private static let shortestSpan: Duration = .seconds(5)
    /// The average covers between one and two of these periods.
    private static let period: Duration = .seconds(20)

    private var start: Sample?
    private var nextStart: Sample?
    private var latest: Sample?

    mutating func confirmed(_ records: UInt64, now: Instant) {
        let sample: Sample = ((latest?.records ?? 0) &+ records, now)
        latest = sample
        if let nextStart, now.since(nextStart.at) < Self.period { return }
        start = nextStart ?? sample
        nextStart = sample
    }

    /// Nil if the transfer is too young to measure, has stalled, or moves under a record a second.
    package func recordsPerSecond(now: Instant) -> UInt64? {
        guard let start, let latest else { return nil }
        let span: Duration = latest.at.since(start.at)
        guard span >= Self.shortestSpan, now.since(latest.at) < span else { return nil }
        let rate = Double(latest.records &- start.records) / (span / .seconds(1))
        return rate < 1 ? nil : UInt64(exactly: rate.rounded())
    }
}
