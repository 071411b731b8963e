// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// The value of a counter: what its cells add up to, each increment once.
package struct CounterSum: Sendable {
    /// The value. What does not fit, as only servers that lie make it, is the nearest that does.
    package let value: Int64

    /// Adds up cells, in whatever order they come.
    package init(_ cells: [(node: NodeID, cell: CounterCell)]) {
        // Cells of many lives add up to more than 64 bits hold.
        var sum: Int128 = Cancellation.unwitnessed(in: cells).values.reduce(0, +)
        if let plain = Self.plainSum(cells.map(\.cell)) {
            value = Self.clamped(sum + plain)
            return
        }
        var named: Set<Increment> = []
        for states in Self.states(cells).values {
            for state in states.count == 1 ? states : CounterCell.union(states) {
                sum += Int128(state.total)
            }
            // Within one life an app's name stands for one increment, whichever state names it.
            for one in Set(states.flatMap(\.named)) where !named.insert(one).inserted {
                sum -= Int128(one.amount)
            }
        }
        value = Self.clamped(sum)
    }

    private static func clamped(_ sum: Int128) -> Int64 {
        let most = Int128(CounterSpecification.amountMax)
        return Int64(max(-most, min(most, sum)))
    }

    /// The totals together, where nothing is in two places; nil where something is, or may be.
    private static func plainSum(_ cells: [CounterCell]) -> Int128? {
        var sum: Int128 = 0
        guard cells.count > 1 || cells.first?.entries.count ?? 0 > 1 else {
            return Int128(cells.first?.entries.first?.total ?? 0)
        }
        var (lives, names) = (Set<Life>(), Set<UInt64>())
        for entry in cells.lazy.flatMap(\.entries) {
            guard lives.insert(entry.life).inserted else { return nil }
            for list in [entry.recent, entry.shared] {
                for one in list where !names.insert(one.name).inserted { return nil }
            }
            sum += Int128(entry.total)
        }
        return sum
    }

    /// The states of each life.
    static func states(
        _ cells: [(node: NodeID, cell: CounterCell)]
    ) -> [Author: [CounterCell.Entry]] {
        var states: [Author: [CounterCell.Entry]] = [:]
        for (node, cell) in cells {
            for entry in cell.entries {
                states[Author(node: node, life: entry.life), default: []].append(entry)
            }
        }
        return states
    }
}

extension CounterCell {
    /// States of one life as states that have nothing in common: the latest, and of the others what
    /// they count beyond it and beyond each other.
    static func union(_ states: [Entry]) -> [Entry] {
        // The order hangs on the states alone, so all servers come to the same value.
        let sorted = states.sorted { one, other in
            if one.count != other.count { return one.count > other.count }
            return CounterCell([other]).encoded.lexicographicallyPrecedes(
                CounterCell([one]).encoded)
        }
        guard let latest = sorted.first else { return [] }
        var all = [latest]
        var strays: Set<Increment> = []
        for state in sorted.dropFirst() {
            guard var more = state.beyond(latest) else { continue }
            // Another stray may have been taken in the same history.
            // Bounded: a cell names at most 64 amounts, each below 2^53.
            for one in more.recent where !strays.insert(one).inserted { more.total -= one.amount }
            all.append(more)
        }
        return all
    }
}
