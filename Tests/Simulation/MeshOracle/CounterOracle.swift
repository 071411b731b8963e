// SPDX-License-Identifier: Apache-2.0

/// Checks counters that have a retention period from the outside.
///
/// It knows which increments were acknowledged, which servers were connected, and the true date.
/// It knows nothing of cells, rights or purge lists.
public struct CounterOracle: Sendable {
    /// A key of a scope.
    public typealias Key = Oracle.Cell

    /// A broken guarantee.
    public struct Violation: Error, CustomStringConvertible {
        /// What was sold or shown, and why that is wrong.
        public let description: String
    }

    private struct Increment {
        let amount: Int64
        let hasFloor: Bool
        /// The day on which its server was first connected to the centre with it.
        let arrival: Int
    }

    /// The true date, in days.
    public var today: Int = 0
    private let period: Int
    /// The increments that the centre can have, in the order of arrival.
    private var histories: [Key: [Increment]] = [:]
    private var unsent: [(key: Key, amount: Int64, hasFloor: Bool, server: Int)] = []
    private var totals: [Key: Int64] = [:]
    private var lastPostponement: Int = 0

    /// - Parameter period: The retention period in days.
    public init(period: Int) { self.period = period }

    /// Records an acknowledged increment. One with a floor must be covered by all earlier ones,
    /// whether or not the counter has been removed since.
    public mutating func increment(
        _ key: Key, by amount: Int64, hasFloor: Bool, at server: Int, isConnected: Bool
    ) throws(Violation) {
        let total: Int64 = totals[key, default: 0] + amount
        if hasFloor, total < 0 {
            throw Violation(description: "has sold \(key.scope) \(key.key) again")
        }
        totals[key] = total
        unsent.append((key, amount, hasFloor, server))
        if isConnected { connect([server]) }
    }

    /// Records that these servers can reach the centre.
    public mutating func connect(_ servers: [Int]) {
        for item in unsent where servers.contains(item.server) {
            histories[item.key, default: []].append(
                Increment(amount: item.amount, hasFloor: item.hasFloor, arrival: today))
        }
        unsent.removeAll { servers.contains($0.server) }
    }

    /// Records a fault that allows removals to wait.
    public mutating func postponeRemovals() { lastPostponement = today }

    /// Checks the counters of a scope at a server that has converged with the centre.
    ///
    /// - Returns: How many counters have been removed.
    public func check(_ values: [String: Int64], of scope: String) throws(Violation) -> Int {
        for name in values.keys.sorted() where histories[Key(scope: scope, key: name)] == nil {
            throw Violation(description: "shows \(scope) \(name), which nobody wrote")
        }
        var removedCount: Int = 0
        for (key, history) in histories where key.scope == scope {
            let value: Int64? = values[key.key]
            if let reason = objection(to: value, after: history) {
                let shown: String = value.map { "\($0)" } ?? "nothing"
                let steps: [String] = history.map { "\($0.amount) on day \($0.arrival)" }
                throw Violation(
                    description: "shows \(shown) for \(scope) \(key.key), \(reason): \(steps)")
            }
            if value == nil { removedCount += 1 }
        }
        return removedCount
    }

    private func objection(to value: Int64?, after history: [Increment]) -> String? {
        let lastArrival: Int = history.last?.arrival ?? 0
        guard let value else { return today - lastArrival < period ? "which is not idle" : nil }
        // Servers may move rights for a period after the last increment, which delays the removal.
        if today >= max(lastArrival + period, lastPostponement) + 2 * period {
            return "which is overdue"
        }
        var sum: Int64 = 0
        for start in history.indices.reversed() {
            sum += history[start].amount
            if sum == value, start == 0 || mayRestart(at: history[start], after: history[start - 1])
            {
                return nil
            }
        }
        return "which is not the sum since an idle period"
    }

    /// A sale with a floor must always meet the whole counter. The centre may receive an increment
    /// somewhat later than it could have, so a gap of half a period has to be accepted.
    private func mayRestart(at next: Increment, after previous: Increment) -> Bool {
        !next.hasFloor && today - previous.arrival >= period
            && next.arrival - previous.arrival >= period / 2
    }
}
