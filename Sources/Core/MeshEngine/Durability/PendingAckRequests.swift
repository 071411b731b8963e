// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The acknowledgement requests that wait for a log to become durable up to a sequence number.
struct HoldingQuestions<Asker: Hashable & Comparable & Sendable>: Sendable {
    /// The number of logs for which one requester may have open requests.
    static var logsMax: Int { 64 }

    /// The lowest and highest sequence numbers requested. Every advance within the range is
    /// acknowledged, so that a requester that keeps writing is not starved.
    private struct Range {
        var low: UInt64
        var high: UInt64
    }

    private var questions: [LogName: [Asker: Range]] = [:]
    private var counts: [Asker: Int] = [:]

    init() {}

    var isEmpty: Bool { questions.isEmpty }

    /// Whether an open request of this requester covers a sequence number.
    func contains(_ log: LogName, through: UInt64, by asker: Asker) -> Bool {
        questions[log]?[asker].map { through <= $0.high } ?? false
    }

    /// The open request with the lowest sequence number.
    func first(for log: LogName) -> (through: UInt64, asker: Asker)? {
        let open: [(UInt64, Asker)] = (questions[log] ?? [:]).map { ($0.value.low, $0.key) }
        return open.min { $0 < $1 }
    }

    /// - Returns: false if the requester has open requests for too many logs.
    mutating func ask(_ log: LogName, through: UInt64, by asker: Asker) -> Bool {
        if let known = questions[log]?[asker] {
            questions[log]?[asker] = Range(
                low: min(known.low, through), high: max(known.high, through))
            return true
        }
        guard counts[asker, default: 0] < Self.logsMax else { return false }
        counts[asker, default: 0] += 1
        questions[log, default: [:]][asker] = Range(low: through, high: through)
        return true
    }

    /// Removes the requests that are satisfied once `log` is durable up to `through`, and returns
    /// their requesters.
    mutating func take(_ log: LogName, through: UInt64) -> [Asker] {
        guard let all = questions[log] else { return [] }
        let told = all.compactMap { $0.value.low <= through ? $0.key : nil }.sorted()
        for asker in told {
            if let high = all[asker]?.high, high > through {
                questions[log]?[asker] = Range(low: through + 1, high: high)
            } else {
                remove(log, asker)
            }
        }
        return told
    }

    mutating func forget(_ asker: Asker) {
        guard counts[asker] != nil else { return }
        for (log, all) in questions where all[asker] != nil { remove(log, asker) }
    }

    private mutating func remove(_ log: LogName, _ asker: Asker) {
        guard questions[log]?.removeValue(forKey: asker) != nil else { return }
        if questions[log]?.isEmpty == true { questions[log] = nil }
        let left = counts[asker, default: 1] - 1
        counts[asker] = left > 0 ? left : nil
    }
}
