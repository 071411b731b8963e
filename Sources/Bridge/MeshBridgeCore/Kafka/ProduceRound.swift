// SPDX-License-Identifier: Apache-2.0

/// Tracks librdkafka's delivery reports for a group of events, and derives each event's outcome.
package struct ProduceRound: Sendable {
    package enum Failure: Equatable, Sendable {
        /// One record is invalid, but the broker fails the whole record batch that contains it.
        case invalid(String)
        /// No record is at fault, as with a missing permission or a timeout.
        case unavailable(String)

        package var reason: String {
            switch self {
            case .invalid(let reason), .unavailable(let reason): reason
            }
        }
    }

    private struct Entry {
        let key: String
        var pending = 0
        var failure: Failure?
    }

    /// Keyed by the event's index. A deletion can have two records: its event and a tombstone.
    private var entries: [Int: Entry] = [:]
    package private(set) var pending = 0
    package private(set) var firstFailure: Failure?

    package init() {}

    package mutating func recordProduce(of index: Int, key: String) {
        entries[index, default: Entry(key: key)].pending += 1
        pending += 1
    }

    package mutating func recordReport(of index: Int, failure: Failure?) {
        guard var entry = entries[index] else { return }
        entry.pending -= 1
        entry.failure = entry.failure ?? failure
        entries[index] = entry
        pending -= 1
        firstFailure = firstFailure ?? failure
    }

    /// The events to resend one at a time, to find out which of them is invalid.
    package var suspects: [Int] {
        guard entries.count > 1 else { return [] }
        return entries.compactMap { if case .invalid = $0.value.failure { $0.key } else { nil } }
    }

    /// An event stays unconfirmed if an earlier one with the same key is unconfirmed. Otherwise
    /// only the older value would be resent, and would become the key's latest record.
    package func writeOutcomes(to report: inout SendReport) {
        var blockedKeys: Set<String> = []
        for (index, entry) in entries.sorted(by: { $0.key < $1.key }) {
            if case .invalid(let reason) = entry.failure, entries.count == 1 {
                report.outcomes[index] = .refused(reason)
            } else if entry.pending > 0 || entry.failure != nil {
                blockedKeys.insert(entry.key)
            } else if !blockedKeys.contains(entry.key) {
                report.outcomes[index] = .confirmed
            }
        }
    }
}
