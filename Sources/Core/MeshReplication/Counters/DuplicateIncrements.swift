// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Corrects a node's `CounterCell` after a client's retry made two nodes apply the same increment.
///
/// A cell is one node's contribution to a counter. It *lists* the IDs of recent increments, and
/// readers count an ID only once, however many cells list it. Those lists are bounded, so the node
/// with the higher ID must undo its copy with a `Cancellation`. The other node keeps its copy.
package struct DuplicateIncrements: Sendable {
    /// An increment that this node applied and has not cancelled, and that `rival` applied too.
    package struct Duplicate: Sendable {
        let increment: Increment
        let generation: WriterGeneration
        let rival: NodeID
        let witness: Cancellation.Witness

        /// - Parameters:
        ///   - generation: The writer generation in which this node applied it.
        ///   - witness: The state of `rival`'s cell that listed the increment.
        package init(
            _ increment: Increment, in generation: WriterGeneration, rival: NodeID,
            witness: Cancellation.Witness
        ) {
            (self.increment, self.generation) = (increment, generation)
            (self.rival, self.witness) = (rival, witness)
        }
    }

    /// The cells to write, in order. Each must reach the neighbours.
    package private(set) var corrections: [CounterCell] = []
    /// The increments that those cells cancel.
    package private(set) var cancelled: [Increment] = []
    /// The increments that count twice until the database is complete and they can be cancelled.
    package private(set) var deferred: Set<Increment> = []
    /// How many duplicates no valid cell can correct.
    package private(set) var failures = 0

    private let author: Author
    private let isComplete: Bool
    private var cells: [CounterCell.Authored]

    /// Plans the corrections.
    ///
    /// - Parameters:
    ///   - duplicates: In the order in which they were found. An increment may have several rivals.
    ///   - author: This node in its current generation.
    ///   - cells: The live cells of the counter.
    ///   - isComplete: False if the database may lack newer cells, as after a restore.
    package init(
        _ duplicates: [Duplicate], of author: Author, among cells: [CounterCell.Authored],
        isComplete: Bool
    ) {
        (self.author, self.cells, self.isComplete) = (author, cells, isComplete)
        var seen: Set<Increment> = []
        let lost = duplicates.filter {
            $0.rival < author.node && seen.insert($0.increment).inserted
        }
        let won = duplicates.filter { seen.insert($0.increment).inserted }
        if lost.contains(where: { !isDeduplicatedByID($0.increment) }) { cancel(lost) }
        // A restored database receives duplicates that were corrected long ago, so skip those of
        // earlier generations. The rival cancels any uncorrected one on seeing this node's cell.
        let unlisted = won.filter { duplicate in
            (isComplete || duplicate.generation == author.generation)
                && !own.contains { $0.lists(duplicate.increment) }
        }
        for start in stride(from: 0, to: unlisted.count, by: CounterSpecification.sharedMax) {
            announce(Array(unlisted[start...].prefix(CounterSpecification.sharedMax)))
        }
    }

    private var own: [CounterCell] { cells.filter { $0.author.node == author.node }.map(\.cell) }

    /// Whether this node and one with a lower ID both list the increment, so that it counts once.
    /// Cancelling then waits, because it would shorten the recent list, which fork detection needs.
    private func isDeduplicatedByID(_ increment: Increment) -> Bool {
        own.contains { $0.entries.contains { $0.recent.contains(increment) } }
            && isListedByLowerNode(increment)
    }

    private func isListedByLowerNode(_ increment: Increment) -> Bool {
        cells.contains { $0.author.node < author.node && $0.cell.lists(increment) }
    }

    /// Builds a correcting increment. Its ID is deterministic, in case a restored node repeats it.
    private func correction(_ duplicates: [Duplicate], amount: Int64) -> Increment {
        let id = duplicates.reduce(CounterCell.Transfer.shortID(of: author.node)) {
            $0 ^ $1.increment.id
        }
        return Increment(id: id, amount: amount)
    }

    private func incremented(by increment: Increment) -> CounterCell {
        .incremented(by: increment, of: author, beside: cells, isComplete: isComplete)
    }

    private mutating func cancel(_ all: [Duplicate]) {
        // A `frozen` cell is one that the correction does not replace. It keeps listing its
        // increments, so they are not cancelled. They count once while the rival lists them too.
        let next = incremented(by: correction(all, amount: 0))
        let frozen = own.filter { !next.includes($0) }
        for increment in isComplete ? [] : all.map(\.increment)
        where frozen.contains(where: { $0.lists(increment) }) && !isListedByLowerNode(increment) {
            deferred.insert(increment)
        }
        let entries = own.flatMap(\.entries)
        // Also skip an increment that two generations of this node applied, because a single
        // cancellation would remove both copies from the lists.
        let duplicates = all.filter { duplicate in
            !frozen.contains { $0.lists(duplicate.increment) }
                && !entries.contains {
                    $0.generation != duplicate.generation && $0.listed.contains(duplicate.increment)
                }
        }
        if duplicates.isEmpty { return }
        guard let total = Self.sum(duplicates) else { return failures += duplicates.count }
        var cell = incremented(by: correction(duplicates, amount: -total))
        cell.unlist(
            Set(duplicates.map(\.increment)), beside: cells.filter { $0.author.node != author.node }
        )
        let groups = Dictionary(grouping: duplicates) {
            Author(node: $0.rival, generation: $0.witness.generation)
        }
        for (_, group) in groups.sorted(by: { $0.key < $1.key }) {
            guard let witness = group.map(\.witness).max(), let amount = Self.sum(group) else {
                return failures += duplicates.count
            }
            cell.cancellations.append(Cancellation(witness: witness, amount: amount))
        }
        cell.cancellations = Cancellation.compacted(cell.cancellations)
        if write(cell, for: duplicates) { cancelled = duplicates.map(\.increment) }
    }

    /// Lists the increments in this node's cell again, so that the rivals see and cancel theirs.
    private mutating func announce(_ duplicates: [Duplicate]) {
        var cell = incremented(by: correction(duplicates, amount: 0))
        var excess = cell.entries.reduce(duplicates.count) { $0 + $1.shared.count }
        excess -= CounterSpecification.sharedMax
        for index in cell.entries.indices {
            let dropped = min(max(0, excess), cell.entries[index].shared.count)
            excess -= dropped
            cell.entries[index].shared.removeFirst(dropped)
            let generation = cell.entries[index].generation
            cell.entries[index].shared += duplicates.filter { $0.generation == generation }.map(
                \.increment)
        }
        let missing = duplicates.count { !cell.lists($0.increment) }
        if missing == duplicates.count { return failures += missing }
        if write(cell, for: duplicates) { failures += missing }
    }

    private mutating func write(_ cell: CounterCell, for duplicates: [Duplicate]) -> Bool {
        guard cell.isValid else {
            failures += duplicates.count
            return false
        }
        corrections.append(cell)
        cells.removeAll { $0.author.node == author.node && cell.includes($0.cell) }
        cells.append(CounterCell.Authored(author, cell))
        return true
    }

    /// The sum of the amounts; nil if one increment cannot hold it.
    private static func sum(_ duplicates: [Duplicate]) -> Int64? {
        // Bounded: 128 bits hold the sum of far more amounts than a transaction has.
        let sum = duplicates.reduce(Int128(0)) { $0 + Int128($1.increment.amount) }
        return sum.magnitude <= CounterSpecification.amountMax.magnitude ? Int64(sum) : nil
    }
}
