// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// An amount that a node has subtracted from its `CounterCell`, because a client's retry made
/// another node apply the same increment.
///
/// The amount counts again wherever the other node's state is missing, so revoking that node cannot
/// lose the increment. The article `CounterFormat` has the layout.
package struct Cancellation: Hashable, Sendable {
    package static let tag: UInt8 = 132
    package static let countMax = 8

    /// The entry in another node's cell that includes the remaining copy of the increment.
    package struct Witness: Hashable, Comparable, Sendable {
        /// The node, abbreviated as in `CounterCell.Transfer`.
        let node: UInt64
        package let life: Life
        /// How many increments that generation had applied.
        package let count: UInt64

        /// Identifies the state of a cell's entry.
        package init(_ entry: CounterCell.Entry, of node: NodeID) {
            self.init(
                node: CounterCell.Transfer.name(of: node), life: entry.life, count: entry.count)
        }

        fileprivate init(node: UInt64, life: Life, count: UInt64) {
            (self.node, self.life, self.count) = (node, life, count)
        }

        package static func < (lhs: Witness, rhs: Witness) -> Bool {
            (lhs.node, lhs.life, lhs.count) < (rhs.node, rhs.life, rhs.count)
        }
    }

    /// The state that must be present for the cancellation to hold.
    package let witness: Witness
    /// The sum of the cancelled increments.
    package let amount: Int64

    /// Reads a record's cancellations; a malformed list counts as empty.
    static func list(in extensions: Extensions) -> [Cancellation] {
        guard let bytes = extensions[tag] else { return [] }
        do throws(WireError) {
            var reader = WireReader(bytes)
            var list: [Cancellation] = []
            for _ in 0..<(try reader.count("cancellations", limit: countMax)) {
                let witness = Witness(
                    node: try reader.u64(), life: Life(try reader.u64()),
                    count: try reader.varint())
                list.append(Cancellation(witness: witness, amount: try reader.signed()))
            }
            try reader.finish()
            return list
        } catch { return [] }
    }

    static func extensions(of list: [Cancellation]) -> Extensions {
        if list.isEmpty { return .none }
        var writer = WireWriter()
        writer.count(list.count)
        for one in list {
            writer.u64(one.witness.node)
            writer.u64(one.witness.life.value)
            writer.varint(one.witness.count)
            writer.signed(one.amount)
        }
        return Extensions([Extensions.Field(tag: tag, bytes: writer.bytes)])
    }

    /// Shortens a list, oldest first, to `countMax`. An entry merges into the next one of the same
    /// node, so that a revocation errs towards counting twice; without one, the oldest is dropped.
    static func compacted(_ list: [Cancellation]) -> [Cancellation] {
        var list = list
        while list.count > countMax {
            let pair = list.indices.lazy.compactMap { [list] older in
                list[(older + 1)...].firstIndex { $0.witness.node == list[older].witness.node }
                    .map { (older: older, newer: $0) }
            }.first
            if let (older, newer) = pair {
                list[newer] = Cancellation(
                    witness: list[newer].witness,
                    amount: list[newer].amount &+ list[older].amount)
            }
            list.remove(at: pair?.older ?? 0)
        }
        return list
    }

    /// For each node, the cancelled amount whose witness is in none of the cells.
    static func unwitnessed(in cells: [(node: NodeID, cell: CounterCell)]) -> [NodeID: Int128] {
        var lists: [NodeID: Set<Cancellation>] = [:]
        for (node, cell) in cells where !cell.cancellations.isEmpty {
            lists[node, default: []].formUnion(cell.cancellations)
        }
        if lists.isEmpty { return [:] }
        let states = cells.flatMap { node, cell in cell.entries.map { Witness($0, of: node) } }
        return lists.mapValues { list in
            list.reduce(0) { sum, one in
                let isWitnessed = states.contains {
                    $0.node == one.witness.node && $0.life == one.witness.life
                        && $0.count >= one.witness.count
                }
                // Bounded: 128 bits hold the sum of far more amounts than a key has.
                return isWitnessed ? sum : sum + Int128(one.amount)
            }
        }
    }
}
