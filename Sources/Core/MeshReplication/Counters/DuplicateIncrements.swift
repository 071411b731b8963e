// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Corrects a node's `CounterCell` after a client's retry made two nodes apply the same increment.
///
/// A cell is one node's contribution to a counter, with an entry for each writer generation (a node
/// begins one whenever it may have lost writes). An entry *lists* the IDs of its `recent`
/// increments, and of older known duplicates (`pinned`). Readers count a listed ID only once.
///
/// Suppose that nodes A and B both applied the same increment of 5. The lists are bounded, so the
/// increment's ID will drop out and the counter will show 10. To prevent that, the node with the
/// higher node ID, B, *cancels* its copy: B adds -5 and stops listing the increment. A keeps its
/// copy. If the ID has left A's lists, A lists the ID again so that B notices the duplicate.
package struct DuplicateIncrements: Sendable {
    /// An increment that this node applied and has not cancelled, and that `otherNode` applied too.
    package struct Duplicate: Sendable {
        let increment: Increment
        let generation: WriterGeneration
        let otherNode: NodeID
        let otherCopy: Cancellation.KeptCopy

        /// - Parameters:
        ///   - generation: The writer generation in which this node applied it.
        ///   - otherCopy: Identifies the entry of the other node's cell that listed the increment.
        package init(
            _ increment: Increment, in generation: WriterGeneration, otherNode: NodeID,
            otherCopy: Cancellation.KeptCopy
        ) {
            (self.increment, self.generation) = (increment, generation)
            (self.otherNode, self.otherCopy) = (otherNode, otherCopy)
        }
    }

    /// The corrected cells, in write order. Every cell must reach the other servers of the site.
    package private(set) var cellsToWrite: [CounterCell] = []
    /// The increments that `cellsToWrite` cancels.
    package private(set) var cancelled: [Increment] = []
    /// The increments that cannot be cancelled until missing cells arrive. They count twice so far.
    package private(set) var deferred: Set<Increment> = []
    /// How many duplicates no valid cell can correct.
    package private(set) var failureCount = 0

    private let author: Author
    private let hasAllCells: Bool
    private var cells: [CounterCell.WithAuthor]

    /// - Parameters:
    ///   - duplicates: In the order in which they were found, one for each other node's copy.
    ///   - cells: The live cells of the counter. A node has several if one filled up, or if they
    ///     diverged after a restore.
    ///   - hasAllCells: False if the database may lack newer cells, as after a restore.
    package init(
        _ duplicates: [Duplicate], of author: Author, among cells: [CounterCell.WithAuthor],
        hasAllCells: Bool
    ) {
        (self.author, self.cells, self.hasAllCells) = (author, cells, hasAllCells)
        var seen: Set<Increment> = []
        let toCancel = duplicates.filter {
            $0.otherNode < author.node && seen.insert($0.increment).inserted
        }
        // This includes increments that this node applied twice, before and after it lost its
        // database. Two writer generations then list the increment, so it counts once.
        let toKeep = duplicates.filter { seen.insert($0.increment).inserted }
        // Cancelling can wait while every duplicate is in this node's `recent` and a lower node
        // lists it too. Waiting is safer, because cancelling removes IDs from `recent`. If
        // this machine is cloned, only those IDs show which clone applied which increment.
        if toCancel.contains(where: { !isDeduplicatedByID($0.increment) }) { cancel(toCancel) }
        // If an increment in `toKeep` has left this node's lists, list the increment again. A
        // restored database skips the increments of earlier generations, because the other node may
        // have cancelled its copies long ago. Skipping is safe: the other node can still find such
        // a duplicate in an older version of this node's cell.
        let unlisted = toKeep.filter { duplicate in
            (hasAllCells || duplicate.generation == author.generation)
                && !listed(by: duplicate.generation).contains(duplicate.increment)
        }
        for batch in unlisted.chunks(of: CounterSpecification.pinnedMax) { listAgain(Array(batch)) }
    }

    private var ownCells: [CounterCell] {
        cells.filter { $0.author.node == author.node }.map(\.cell)
    }

    private func listed(by generation: WriterGeneration) -> [Increment] {
        ownCells.flatMap(\.entries).filter { $0.generation == generation }.flatMap(\.listed)
    }

    /// Whether readers count `increment` once, because this node and a lower node both list it.
    private func isDeduplicatedByID(_ increment: Increment) -> Bool {
        ownCells.contains { $0.entries.contains { $0.recent.contains(increment) } }
            && isListedByLowerNode(increment)
    }

    private func isListedByLowerNode(_ increment: Increment) -> Bool {
        cells.contains { $0.author.node < author.node && $0.cell.lists(increment) }
    }

    /// Builds a correcting increment. The ID is deterministic, as a restored node may repeat it.
    private func adjustment(_ duplicates: [Duplicate], amount: Int64) -> Increment {
        let id = duplicates.reduce(CounterCell.Transfer.shortID(of: author.node)) {
            $0 ^ $1.increment.id
        }
        return Increment(id: id, amount: amount)
    }

    private func incremented(by increment: Increment) -> CounterCell {
        .incremented(by: increment, of: author, liveCells: cells, hasAllCells: hasAllCells)
    }

    /// Plans a cell that subtracts the duplicates and no longer lists them.
    private mutating func cancel(_ candidates: [Duplicate]) {
        // This node may have several cells, and a new cell does not always replace them all. Build
        // a trial cell that adds 0 to find the `unreplaced` cells. An increment that an unreplaced
        // cell lists cannot be cancelled. The value stays right while the other node also lists the
        // increment. If the other node does not, and cells are missing, try again when they arrive.
        let trialCell = incremented(by: adjustment(candidates, amount: 0))
        let unreplaced = ownCells.filter { !trialCell.includes($0) }
        for increment in hasAllCells ? [] : candidates.map(\.increment)
        where unreplaced.contains(where: { $0.lists(increment) }) && !isListedByLowerNode(increment)
        {
            deferred.insert(increment)
        }
        let entries = ownCells.flatMap(\.entries)
        // Also skip an increment that two generations of this node applied, because a single
        // cancellation would remove both copies from the lists.
        let duplicates = candidates.filter { duplicate in
            !unreplaced.contains { $0.lists(duplicate.increment) }
                && !entries.contains {
                    $0.generation != duplicate.generation && $0.listed.contains(duplicate.increment)
                }
        }
        if duplicates.isEmpty { return }
        guard let total = Self.sum(duplicates) else { return failureCount += duplicates.count }
        var cell = incremented(by: adjustment(duplicates, amount: -total))
        cell.stopListing(
            Set(duplicates.map(\.increment)),
            otherCells: cells.filter { $0.author.node != author.node }
        )
        // Record which entries of the other nodes still count the increments. If such an entry is
        // lost, readers ignore the cancellation, so that the increment still counts once.
        let groups = Dictionary(grouping: duplicates) {
            Author(node: $0.otherNode, generation: $0.otherCopy.generation)
        }
        for (_, group) in groups.sorted(by: { $0.key < $1.key }) {
            guard let otherCopy = group.map(\.otherCopy).max(), let amount = Self.sum(group) else {
                return failureCount += duplicates.count
            }
            cell.cancellations.append(Cancellation(keptCopy: otherCopy, amount: amount))
        }
        cell.cancellations = Cancellation.compacted(cell.cancellations)
        if enqueue(cell, for: duplicates) { cancelled = duplicates.map(\.increment) }
    }

    /// Pins the increments, evicting the oldest pins, so that the other nodes cancel their copies.
    private mutating func listAgain(_ duplicates: [Duplicate]) {
        var cell = incremented(by: adjustment(duplicates, amount: 0))
        // Building the cell can push another generation's copy out of its list, so pin that too.
        let newPins: [[Increment]] = cell.entries.map { entry in
            let listedBefore: [Increment] = listed(by: entry.generation)
            let applied = duplicates.filter {
                $0.generation == entry.generation || listedBefore.contains($0.increment)
            }
            return applied.map(\.increment).filter { !entry.listed.contains($0) }
        }
        let newPinCount: Int = newPins.joined().count
        if newPinCount > CounterSpecification.pinnedMax {
            // An increment that this node applied twice takes two pins. Correct as many as fit.
            failureCount += 1
            return listAgain(Array(duplicates.dropLast()))
        }
        var excess = cell.entries.reduce(newPinCount) { $0 + $1.pinned.count }
        excess -= CounterSpecification.pinnedMax
        for index in cell.entries.indices {
            let dropped = min(max(0, excess), cell.entries[index].pinned.count)
            excess -= dropped
            cell.entries[index].pinned.removeFirst(dropped)
            cell.entries[index].pinned += newPins[index]
        }
        let missing = duplicates.count { !cell.lists($0.increment) }
        if missing == duplicates.count { return failureCount += missing }
        if enqueue(cell, for: duplicates) { failureCount += missing }
    }

    private mutating func enqueue(_ cell: CounterCell, for duplicates: [Duplicate]) -> Bool {
        guard cell.isValid else {
            failureCount += duplicates.count
            return false
        }
        cellsToWrite.append(cell)
        cells.removeAll { $0.author.node == author.node && cell.includes($0.cell) }
        cells.append(CounterCell.WithAuthor(author, cell))
        return true
    }

    /// The sum of the amounts; nil if one increment cannot hold it.
    private static func sum(_ duplicates: [Duplicate]) -> Int64? {
        // Bounded: 128 bits hold the sum of far more amounts than a transaction has.
        let sum = duplicates.reduce(Int128(0)) { $0 + Int128($1.increment.amount) }
        return sum.magnitude <= CounterSpecification.amountMax.magnitude ? Int64(sum) : nil
    }
}
