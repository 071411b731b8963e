// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// The value of a counter: the sum of its per-node cells, with duplicate increments counted once.
///
/// A *cell* is a record in which one node totals its increments, with an entry for each of its
/// writer generations. Simply adding all totals could count an increment twice, in two ways:
/// - A client's retry made two nodes apply it. Entries list the IDs of `recent` increments, and of
///   older known duplicates (`pinned`). If an ID is `listed` twice, one copy is subtracted.
/// - A node that was restored or cloned has several cells, with different versions of one entry.
package struct CounterSum: Sendable {
    /// Clamped to `CounterSpecification.amountMax`, which only hostile servers exceed.
    package let value: Int64

    package init(_ cells: [(node: NodeID, cell: CounterCell)]) {
        // A node may undo its copy of a duplicate. Add that back if the other copy is missing.
        // The sum has 128 bits, because the totals of many generations can overflow 64 bits.
        var sum: Int128 = Cancellation.amountsToRestore(in: cells).values.reduce(0, +)
        if let disjoint = Self.disjointSum(cells.map(\.cell)) {
            value = Self.clamped(sum + disjoint)
            return
        }
        var seen: Set<Increment> = []
        for versions in Self.entriesByAuthor(cells).values {
            sum += Self.total(of: versions, seen: &seen)
        }
        value = Self.clamped(sum)
    }

    /// Sums the versions of one entry, except the increments already in `seen`, and updates `seen`.
    static func total(of versions: [CounterCell.Entry], seen: inout Set<Increment>) -> Int128 {
        let disjoint = versions.count == 1 ? versions : CounterCell.withoutOverlap(versions)
        var sum: Int128 = disjoint.reduce(0) { $0 + Int128($1.total) }
        for increment in Set(versions.flatMap(\.listed)) where !seen.insert(increment).inserted {
            sum -= Int128(increment.amount)
        }
        return sum
    }

    static func clamped(_ sum: Int128) -> Int64 {
        let limit = Int128(CounterSpecification.amountMax)
        return Int64(max(-limit, min(limit, sum)))
    }

    /// The fast path. Returns nil if a generation or an increment ID occurs more than once.
    private static func disjointSum(_ cells: [CounterCell]) -> Int128? {
        var sum: Int128 = 0
        guard cells.count > 1 || (cells.first?.entries.count ?? 0) > 1 else {
            return Int128(cells.first?.entries.first?.total ?? 0)
        }
        var (generations, ids) = (Set<WriterGeneration>(), Set<UInt64>())
        for entry in cells.lazy.flatMap(\.entries) {
            guard generations.insert(entry.generation).inserted else { return nil }
            for list in [entry.recent, entry.pinned] {
                for increment in list where !ids.insert(increment.id).inserted { return nil }
            }
            sum += Int128(entry.total)
        }
        return sum
    }

    static func entriesByAuthor(
        _ cells: [(node: NodeID, cell: CounterCell)]
    ) -> [Author: [CounterCell.Entry]] {
        var versions: [Author: [CounterCell.Entry]] = [:]
        for (node, cell) in cells {
            for entry in cell.entries {
                let author = Author(node: node, generation: entry.generation)
                versions[author, default: []].append(entry)
            }
        }
        return versions
    }
}

extension CounterCell {
    /// Removes the overlap between versions of one entry, so that their totals can be added.
    /// Returns the latest version, then each diverged one reduced to its uncounted increments.
    static func withoutOverlap(_ versions: [Entry]) -> [Entry] {
        // The order depends only on the content, so all servers compute the same value.
        let sorted = versions.sorted { item, other in
            if item.count != other.count { return item.count > other.count }
            return CounterCell([other]).encoded.lexicographicallyPrecedes(
                CounterCell([item]).encoded)
        }
        guard let latest = sorted.first else { return [] }
        var disjoint = [latest]
        var divergent: Set<Increment> = []
        for version in sorted.dropFirst() {
            guard var extra = version.subtracting(latest) else { continue }
            // Two diverged versions can list the same increment.
            // Bounded: a cell lists at most 64 amounts below 2^53, so their sum is below 2^59.
            for item in extra.recent where !divergent.insert(item).inserted {
                extra.total -= item.amount
            }
            disjoint.append(extra)
        }
        return disjoint
    }
}
