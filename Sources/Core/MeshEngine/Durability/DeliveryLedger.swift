// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshMembership

/// How much of one log a central server had confirmed, as saved before the last restart.
package struct StoredDelivery: Sendable {
    let log: LogName
    let confirmed: UInt64
    let frontier: UInt64
    let age: Duration

    /// - Parameter age: of the first record after `confirmed`.
    package init(_ log: LogName, confirmed: UInt64, frontier: UInt64, age: Duration) {
        (self.log, self.confirmed, self.frontier, self.age) = (log, confirmed, frontier, age)
    }
}

/// Tracks which records of this site's logs no central server has confirmed, and since when.
///
/// The figures serve monitoring and routing. Nothing is deleted or acknowledged because of them.
struct DeliveryLedger {
    /// Consecutive records of a log through sequence number `end`, and when the first arrived.
    private struct Segment {
        var end: UInt64
        let since: Instant
    }

    private static let logsMax = 65_536
    /// Beyond this limit, a log's adjacent segments are merged, which can only overstate an age.
    private static let segmentsMax = 64
    private static let resolution = Duration.seconds(1)

    private(set) var confirmed: [LogName: UInt64] = [:]
    private var unconfirmed: [LogName: [Segment]] = [:]
    private var unsaved: Set<LogName> = []
    /// False once a log was left out because of `logsMax`.
    private(set) var isComplete = true

    var isEmpty: Bool { unconfirmed.isEmpty }

    /// The end of every log that has unconfirmed records.
    var frontiers: [LogName: UInt64] { unconfirmed.compactMapValues { $0.last?.end } }

    /// When the oldest unconfirmed record arrived.
    var oldest: Instant? { unconfirmed.values.compactMap { $0.first?.since }.min() }

    func logs(waiting age: Duration, now: Instant) -> [LogName] {
        unconfirmed.compactMap { log, segments in
            segments.first.flatMap { now.since($0.since) >= age ? log : nil }
        }
    }

    func backlog(now: Instant) -> [Scope: PendingRecords] {
        var backlog: [Scope: PendingRecords] = [:]
        for (log, segments) in unconfirmed {
            guard let first = segments.first, let end = segments.last?.end else { continue }
            let count = end - min(end, confirmed[log] ?? 0)
            backlog[log.scope, default: .zero].add(
                PendingRecords(count: count, age: now.since(first.since)))
        }
        return backlog
    }

    mutating func restore(_ stored: StoredDelivery, now: Instant) {
        let since = now.advanced(by: .zero - stored.age)
        let end = max(stored.frontier, unconfirmed[stored.log]?.last?.end ?? 0)
        unconfirmed[stored.log] = nil
        extend(stored.log, to: end, now: since)
        _ = confirm(stored.log, through: stored.confirmed)
        unsaved.remove(stored.log)
    }

    /// Records that this server now stores `log` up to `frontier`.
    mutating func extend(_ log: LogName, to frontier: UInt64, now: Instant) {
        if let index = unconfirmed.index(forKey: log), let newest = unconfirmed.values[index].last {
            guard frontier > newest.end else { return }
            return Self.extend(&unconfirmed.values[index], to: frontier, now: now)
        }
        guard confirmed[log] != nil || confirmed.count < Self.logsMax else {
            isComplete = false
            return
        }
        let lastConfirmed = confirmed[log] ?? 0
        confirmed[log] = lastConfirmed
        if frontier > lastConfirmed { unconfirmed[log] = [Segment(end: frontier, since: now)] }
    }

    private static func extend(_ segments: inout [Segment], to frontier: UInt64, now: Instant) {
        if let newest = segments.last, now.since(newest.since) < resolution {
            segments[segments.count - 1].end = frontier
            return
        }
        if segments.count == segmentsMax {
            let all = segments
            segments = stride(from: 0, to: segmentsMax, by: 2).map {
                Segment(end: all[$0 + 1].end, since: all[$0].since)
            }
        }
        segments.append(Segment(end: frontier, since: now))
    }

    /// Marks `log` as stored at a central server up to `through`, but not beyond its local end.
    ///
    /// - Returns: whether this confirmed any record.
    mutating func confirm(_ log: LogName, through: UInt64) -> Bool {
        guard let segments = unconfirmed[log], let end = segments.last?.end,
            through > (confirmed[log] ?? 0)
        else { return false }
        confirmed[log] = min(through, end)
        unconfirmed[log] = through < end ? segments.filter { $0.end > through } : nil
        unsaved.insert(log)
        return true
    }

    /// A fork replaced the end of `log`, which may now be shorter.
    mutating func truncate(_ log: LogName, to frontier: UInt64) {
        guard let segments = unconfirmed[log],
            let split = segments.first(where: { $0.end > frontier })
        else { return }
        let remaining =
            segments.filter { $0.end < frontier } + [Segment(end: frontier, since: split.since)]
        unconfirmed[log] = frontier > (confirmed[log] ?? 0) ? remaining : nil
    }

    mutating func abandon(where isAbandoned: (NodeID) -> Bool) {
        for log in unconfirmed.keys where isAbandoned(log.author.node) { unconfirmed[log] = nil }
    }

    /// The confirmations since the last call, to be stored for the next start.
    mutating func takeUnsaved() -> [LogName: UInt64] {
        defer { unsaved = [] }
        return Dictionary(uniqueKeysWithValues: unsaved.map { ($0, confirmed[$0] ?? 0) })
    }
}
