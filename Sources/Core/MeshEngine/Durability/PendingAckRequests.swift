// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The acknowledgement requests that wait for a log to become durable up to a sequence number.
struct PendingAckRequests<Requester: Hashable & Comparable & Sendable>: Sendable {
    /// The number of logs for which one requester may have open requests.
    private let logsMax: Int

    /// The lowest and highest sequence numbers requested. Every advance within the range is
    /// acknowledged, because a requester that keeps writing may keep `high` out of reach.
    private struct Range {
        var low: UInt64
        var high: UInt64
    }

    private var ranges: [LogName: [Requester: Range]] = [:]
    private var counts: [Requester: Int] = [:]

    init(logsMax: Int) { self.logsMax = logsMax }

    var isEmpty: Bool { ranges.isEmpty }

    func contains(_ log: LogName) -> Bool { ranges[log] != nil }

    func contains(_ log: LogName, through: UInt64, by requester: Requester) -> Bool {
        ranges[log]?[requester].map { through <= $0.high } ?? false
    }

    /// Each requester's highest sequence number within `span` that may still be awaited.
    func open(_ log: LogName, in span: ClosedRange<UInt64>) -> [(
        requester: Requester, through: UInt64
    )] {
        (ranges[log] ?? [:]).filter { span.overlaps($0.value.low...$0.value.high) }
            .sorted { $0.key < $1.key }.map { ($0.key, min($0.value.high, span.upperBound)) }
    }

    /// - Returns: false if the requester has open requests for too many logs.
    mutating func add(_ log: LogName, through: UInt64, by requester: Requester) -> Bool {
        if let known = ranges[log]?[requester] {
            ranges[log]?[requester] = Range(
                low: min(known.low, through), high: max(known.high, through))
            return true
        }
        guard counts[requester, default: 0] < logsMax else { return false }
        counts[requester, default: 0] += 1
        ranges[log, default: [:]][requester] = Range(low: through, high: through)
        return true
    }

    /// Adds a request. At the limit it first drops the requester's others, which may never be
    /// answered. The requester repeats those that still matter.
    mutating func addEvicting(_ log: LogName, through: UInt64, by requester: Requester) {
        if add(log, through: through, by: requester) { return }
        removeAll(requester)
        _ = add(log, through: through, by: requester)
    }

    /// Removes the requests that are satisfied once `log` is durable up to `through`, and returns
    /// their requesters.
    mutating func take(_ log: LogName, through: UInt64) -> [Requester] {
        guard let all = ranges[log] else { return [] }
        let satisfied = all.compactMap { $0.value.low <= through ? $0.key : nil }.sorted()
        for requester in satisfied {
            if let high = all[requester]?.high, high > through {
                ranges[log]?[requester] = Range(low: through + 1, high: high)
            } else {
                remove(log, requester)
            }
        }
        return satisfied
    }

    mutating func removeAll(_ requester: Requester) {
        guard counts[requester] != nil else { return }
        for (log, all) in ranges where all[requester] != nil { remove(log, requester) }
    }

    private mutating func remove(_ log: LogName, _ requester: Requester) {
        guard ranges[log]?.removeValue(forKey: requester) != nil else { return }
        if ranges[log]?.isEmpty == true { ranges[log] = nil }
        let remaining = counts[requester, default: 1] - 1
        counts[requester] = remaining > 0 ? remaining : nil
    }
}
