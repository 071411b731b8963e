// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Pre-sums the old cells (per-node subtotals) of a counter, so that a write need not add them up.
///
/// A cell gains an entry for each writer generation of its node, for example after a restart. At 64
/// entries the cell is full, and the node starts a new cell. A full cell normally contributes a
/// constant amount, and is then called *settled*. A cell is not settled if readers need it to
/// detect duplicate increments. That is the case if the cell shares a generation or an increment ID
/// with another cell, contains a `Cancellation`, or is referred to by a `Cancellation`.
package struct SettledCells: Sendable {
    /// The indices of the settled cells among those that were summed.
    package private(set) var indices: [Int] = []
    /// One synthetic cell per node, which replaces that node's settled cells in any calculation.
    package private(set) var sums: [(node: NodeID, cell: CounterCell)] = []
    private var generations: Set<WriterGeneration> = []
    private var incrementIDs: Set<UInt64> = []

    /// - Parameter currentGeneration: This node's active generation, whose cell can still change.
    package init(
        among cells: [(node: NodeID, cell: CounterCell)], currentGeneration: WriterGeneration
    ) {
        var generationMentions: [WriterGeneration: Int] = [currentGeneration: 1]
        var idMentions: [UInt64: Int] = [:]
        for (_, cell) in cells {
            for item in cell.cancellations {
                generationMentions[item.keptCopy.generation, default: 0] += 1
            }
            for entry in cell.entries {
                generationMentions[entry.generation, default: 0] += 1
                for item in entry.listed { idMentions[item.id, default: 0] += 1 }
            }
        }
        for (index, (node, cell)) in cells.enumerated()
        where cell.isFull && cell.cancellations.isEmpty {
            let isIndependent: Bool = cell.entries.allSatisfy { entry in
                entry.count > 0 && generationMentions[entry.generation] == 1
                    && entry.listed.allSatisfy { idMentions[$0.id] == 1 }
            }
            if isIndependent, add(cell, of: node) { indices.append(index) }
        }
    }

    package var size: Int { generations.count + incrementIDs.count }

    package func contains(_ generation: WriterGeneration) -> Bool {
        generations.contains(generation)
    }

    package func contains(_ increment: Increment) -> Bool { incrementIDs.contains(increment.id) }

    /// Whether `cell` mentions no settled generation or increment. `sums` is valid only if so.
    package func isIndependent(of cell: CounterCell) -> Bool {
        !cell.cancellations.contains { contains($0.keptCopy.generation) }
            && !cell.entries.contains { entry in
                contains(entry.generation) || entry.recent.contains { contains($0) }
                    || entry.pinned.contains { contains($0) }
            }
    }

    /// Adds a cell to its node's sum. Returns false, and changes nothing, if a sum would exceed
    /// what one entry can hold.
    private mutating func add(_ cell: CounterCell, of node: NodeID) -> Bool {
        let limit: Int64 = CounterSpecification.amountMax
        var sum: CounterCell =
            sums.first { $0.node == node }?.cell
            ?? CounterCell([CounterCell.Entry(generation: cell.entries[0].generation)])
        for entry in cell.entries {
            // Bounded: each total is below 2^53 in magnitude, so their sum fits in an `Int64`.
            sum.entries[0].total += entry.total
            for transfer in entry.transfers { sum.entries[0].transfer(transfer) }
            guard abs(sum.entries[0].total) <= limit,
                sum.entries[0].transfers.allSatisfy({ $0.amount <= limit })
            else { return false }
        }
        sum.claims += cell.claims
        sums.removeAll { $0.node == node }
        sums.append((node, sum))
        for entry in cell.entries {
            generations.insert(entry.generation)
            for item in entry.listed { incrementIDs.insert(item.id) }
        }
        return true
    }
}

extension CounterCell {
    package var isFull: Bool { entries.count >= CounterTuning.generationsMax }
}
