// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Undoes an increment that two nodes have applied because a client retried it. One node subtracts
/// the amount from its `CounterCell`, the record that holds its contribution to a counter.
///
/// A replica that lacks the other node's copy of the increment ignores the cancellation, so
/// revoking that node cannot lose the increment. The article `CounterFormat` has the layout.
package struct Cancellation: Hashable, Sendable {
    package static let tag: UInt8 = 132
    package static let countMax = 8

    /// The entry in another node's cell that includes the remaining copy of the increment.
    package struct KeptCopy: Hashable, Comparable, Sendable {
        /// The node's `CounterCell.Transfer.shortID`.
        let node: UInt64
        package let generation: WriterGeneration
        /// How many increments that generation had applied.
        package let count: UInt64

        package init(_ entry: CounterCell.Entry, of node: NodeID) {
            self.init(
                node: CounterCell.Transfer.shortID(of: node), generation: entry.generation,
                count: entry.count)
        }

        fileprivate init(node: UInt64, generation: WriterGeneration, count: UInt64) {
            (self.node, self.generation, self.count) = (node, generation, count)
        }

        package static func < (lhs: KeptCopy, rhs: KeptCopy) -> Bool {
            (lhs.node, lhs.generation, lhs.count) < (rhs.node, rhs.generation, rhs.count)
        }
    }

    package let keptCopy: KeptCopy
    package let amount: Int64

    /// Reads a record's cancellations; a malformed list counts as empty.
    static func list(in extensions: Extensions) -> [Cancellation] {
        guard let bytes = extensions[tag] else { return [] }
        do throws(WireError) {
            var reader = WireReader(bytes)
            var list: [Cancellation] = []
            for _ in 0..<(try reader.count("cancellations", limit: countMax)) {
                let keptCopy = KeptCopy(
                    node: try reader.u64(), generation: WriterGeneration(try reader.u64()),
                    count: try reader.varint())
                list.append(Cancellation(keptCopy: keptCopy, amount: try reader.signed()))
            }
            try reader.finish()
            return list
        } catch { return [] }
    }

    static func extensions(of list: [Cancellation]) -> Extensions {
        if list.isEmpty { return .none }
        var writer = WireWriter()
        writer.count(list.count)
        for cancellation in list {
            writer.u64(cancellation.keptCopy.node)
            writer.u64(cancellation.keptCopy.generation.value)
            writer.varint(cancellation.keptCopy.count)
            writer.signed(cancellation.amount)
        }
        return Extensions([Extensions.Field(tag: tag, bytes: writer.bytes)])
    }

    /// Shortens a list to `countMax` by merging an old entry into a later one for the same node. A
    /// revocation may then count an increment twice. If none can merge, the oldest is dropped.
    static func compacted(_ list: [Cancellation]) -> [Cancellation] {
        var list = list
        while list.count > countMax {
            let pair = list.indices.lazy.compactMap { [list] older in
                list[(older + 1)...].firstIndex { $0.keptCopy.node == list[older].keptCopy.node }
                    .map { (older: older, newer: $0) }
            }.first
            if let (older, newer) = pair {
                list[newer] = Cancellation(
                    keptCopy: list[newer].keptCopy,
                    amount: list[newer].amount &+ list[older].amount)
            }
            list.remove(at: pair?.older ?? 0)
        }
        return list
    }

    /// For each node, the sum of the cancellations whose kept copy is in none of the cells.
    static func amountsToRestore(in cells: [(node: NodeID, cell: CounterCell)]) -> [NodeID: Int128]
    {
        var byNode: [NodeID: Set<Cancellation>] = [:]
        for (node, cell) in cells where !cell.cancellations.isEmpty {
            byNode[node, default: []].formUnion(cell.cancellations)
        }
        if byNode.isEmpty { return [:] }
        let present = cells.flatMap { node, cell in cell.entries.map { KeptCopy($0, of: node) } }
        return byNode.mapValues { list in
            list.reduce(0) { sum, cancellation in
                let isCopyPresent = present.contains {
                    $0.node == cancellation.keptCopy.node
                        && $0.generation == cancellation.keptCopy.generation
                        && $0.count >= cancellation.keptCopy.count
                }
                // Bounded: 128 bits hold the sum of far more amounts than a key has.
                return isCopyPresent ? sum : sum + Int128(cancellation.amount)
            }
        }
    }
}
