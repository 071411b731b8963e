// SPDX-License-Identifier: Apache-2.0

/// Derives the outcomes of deliveries from the reports on their Kafka records.
package struct ProduceRound: Sendable {
    package enum Failure: Equatable, Sendable {
        /// The broker blames a record, but fails its whole record batch.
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

    /// By the delivery's index. A deletion can have two records.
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

    /// The deliveries that must be sent alone to learn which of them the broker blames.
    package var suspects: [Int] {
        guard entries.count > 1 else { return [] }
        return entries.compactMap { if case .invalid = $0.value.failure { $0.key } else { nil } }
    }

    /// A delivery stays unconfirmed after an unconfirmed one of its key. Otherwise the repetition
    /// of the older state would be the key's last record.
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
