// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// How a node updates its cell, which holds its own contribution to a replicated counter.
///
/// A cell has an entry for each writer generation of its node. A client's retry can make two nodes
/// apply one increment, so entries *list* increments by ID, and readers count each ID once.
/// `recent` has the latest increments, and `pinned` keeps older ones that are listed elsewhere too.
///
/// Updates also carry along the cell's `cancellations` (duplicates that the node has undone) and
/// `claims` (allowances to subtract that it has taken over from absent nodes).
extension CounterCell {
    package struct Authored: Sendable {
        package let author: Author
        package let cell: CounterCell

        package init(_ author: Author, _ cell: CounterCell) {
            (self.author, self.cell) = (author, cell)
        }
    }

    /// Returns the cell that a node writes to apply one more increment.
    ///
    /// A node can have several live cells, for example after a restore from a backup. As many as
    /// possible are merged into the new cell, which then supersedes them.
    ///
    /// - Parameters:
    ///   - transfer: Passes part of the amount that this node may subtract to another node. The
    ///     increment's amount is then zero.
    ///   - hasAllCells: False if the database may lack cells. Those of earlier generations are then
    ///     not merged: they may be outdated, and trimming their lists could drop the ID of a
    ///     duplicate whose other copy is in a missing cell.
    package static func incremented(
        by increment: Increment, for receiver: Transfer? = nil, of author: Author,
        beside cells: [Authored], isComplete: Bool = true
    ) -> CounterCell {
        var (joined, separate) = (CounterCell([]), cells.filter { $0.author.node != author.node })
        // Start with the current generation's cell, then the longest, which likely includes others.
        let own = cells.filter { $0.author.node == author.node }.sorted { candidate, other in
            let (mine, theirs) = (candidate.joinOrder(for: author), other.joinOrder(for: author))
            return mine > theirs
        }
        for candidate in own {
            guard isComplete || candidate.author.generation == author.generation else {
                separate.append(candidate)
                continue
            }
            let both = joined.joining(candidate, keeping: author.generation)
            let generations = both.entries.count { $0.generation != author.generation }
            // Merge only if the result is within the size limits and includes both inputs. It may
            // not after a fork, in which two clones of a machine wrote in the same generation.
            if generations < CounterTuning.generationsMax, both.isWithinTransferLimit,
                both.includes(joined),
                both.includes(candidate.cell),
                candidate.author.generation == author.generation
                    || both.claims.count <= RightsClaim.joinedMax
            {
                joined = both
            } else {
                separate.append(candidate)
            }
        }
        // Apply the increment to the current generation's entry, which must come last.
        var entry = Entry(generation: author.generation)
        if let index = joined.entries.firstIndex(where: { $0.generation == author.generation }) {
            entry = joined.entries.remove(at: index)
        }
        entry.count += 1
        // Bounded: totals and amounts are below 2^53, so their sum fits in 64 bits.
        entry.total += increment.amount
        entry.recent.append(increment)
        if let receiver { entry.transfer(receiver) }
        joined.entries.append(entry)
        joined.trim(beside: separate)
        joined.cancellations = Cancellation.compacted(joined.cancellations)
        return joined
    }

    /// Adds transfers to a result of `incremented`. Returns nil if they exceed the cell's limits.
    package func giving(_ transfers: [Transfer]) -> CounterCell? {
        guard var entry = entries.last else { return nil }
        for transfer in transfers { entry.transfer(transfer) }
        var cell: CounterCell = self
        cell.entries[entries.count - 1] = entry
        let fits: Bool = entry.transfers.allSatisfy { $0.amount <= CounterSpecification.amountMax }
        return fits && cell.isWithinTransferLimit ? cell : nil
    }

    private var isWithinTransferLimit: Bool {
        entries.reduce(0) { $0 + $1.transfers.count } <= CounterSpecification.transfersMax
    }

    /// Merges two cells by taking the newer entry of each generation. Only the current generation
    /// knows its own entry, so a version of it in another generation's cell is ignored.
    private func joining(_ other: Authored, keeping generation: WriterGeneration) -> CounterCell {
        var all = self
        all.cancellations += other.cell.cancellations.filter { !cancellations.contains($0) }
        if !other.cell.claims.isEmpty {
            all.claims = RightsClaim.merged(claims + other.cell.claims)
        }
        let indices = Dictionary(
            entries.indices.map { (entries[$0].generation, $0) },
            uniquingKeysWith: { first, _ in first })
        var inserted = 0
        for entry in other.cell.entries where entry.count > 0 {
            if entry.generation == generation, other.author.generation != generation { continue }
            guard let index = indices[entry.generation] else {
                // Earlier generations go first, in order, because `trimLists` starts at the front.
                all.entries.insert(entry, at: inserted)
                inserted += 1
                continue
            }
            let shifted = index + inserted
            var (later, earlier) = (all.entries[shifted], entry)
            if (earlier.count, earlier.recent.count) > (later.count, later.recent.count) {
                swap(&later, &earlier)
            }
            // Keep the pins of both, but never list more increments than the entry has applied.
            let listed = Set(later.listed)
            let capacity = later.count - min(later.count, UInt64(later.listed.count))
            later.shared += earlier.shared.filter { !listed.contains($0) }
                .prefix(Int(clamping: capacity))
            all.entries[shifted] = later
        }
        return all
    }

    /// Shortens the recent lists to their limit. An increment that is also listed elsewhere moves
    /// to `pinned`, because it would otherwise count twice.
    private mutating func trim(beside others: [Authored]) {
        var excess = entries.reduce(0) { $0 + $1.recent.count } - CounterSpecification.recentMax
        for index in entries.indices {
            while excess > 0, !entries[index].recent.isEmpty {
                let oldest = entries[index].recent.removeFirst()
                excess -= 1
                if listingCell(of: oldest, besides: index, others) != nil {
                    entries[index].shared.append(oldest)
                }
            }
        }
        dropShared(beside: others)
    }

    /// Removes increments from the lists. The recent list must stay contiguous, so it loses the
    /// increments before them too; those that are listed elsewhere are pinned.
    mutating func unlist(_ increments: Set<Increment>, beside others: [Authored]) {
        for index in entries.indices {
            if let last = entries[index].recent.lastIndex(where: increments.contains) {
                let shared = entries[index].recent[...last].filter {
                    listingCell(of: $0, besides: index, others) != nil
                }
                entries[index].shared += shared
                entries[index].recent.removeSubrange(...last)
            }
            entries[index].shared.removeAll(where: increments.contains)
        }
        dropShared(beside: others)
    }

    /// Finds where else an increment is listed. Returns an index into `others`, -1 for another
    /// entry of this cell, or nil for nowhere.
    private func listingCell(
        of increment: Increment, besides index: Int, _ others: [Authored]
    ) -> Int? {
        if let cellIndex = others.firstIndex(where: { $0.cell.lists(increment) }) {
            return cellIndex
        }
        let isOwn = entries.indices.contains {
            $0 != index && entries[$0].listed.contains(increment)
        }
        return isOwn ? -1 : nil
    }

    /// Shortens the pinned lists to their limit. It groups the pins by the other cell that lists
    /// them and evicts from the largest group, so a hostile node cannot crowd out the other pins.
    private mutating func dropShared(beside others: [Authored]) {
        let count = entries.reduce(0) { $0 + $1.shared.count }
        guard count > CounterSpecification.sharedMax else { return }
        var listings: [(entry: Int, increment: Increment, cell: Int)] = []
        for index in entries.indices {
            for item in entries[index].shared {
                listings.append(
                    (index, item, listingCell(of: item, besides: index, others) ?? .max))
            }
        }
        for _ in CounterSpecification.sharedMax..<count {
            // The group `.max` has the pins that are listed nowhere else any more. They go first.
            let groups = Dictionary(grouping: listings.indices) { listings[$0].cell }
            let largest = groups.max { item, other in
                (item.key == .max ? 1 : 0, item.value.count, item.key)
                    < (other.key == .max ? 1 : 0, other.value.count, other.key)
            }
            guard let first = largest?.value.min() else { return }
            let dropped = listings.remove(at: first)
            entries[dropped.entry].shared.removeAll { $0 == dropped.increment }
        }
    }

    /// Copies a cell from the discarded branch of a fork into a new generation, so that its
    /// increments still count. Returns nil if the node's `liveCells` already include them all.
    package func rewritten(beside winners: [CounterCell], in generation: WriterGeneration)
        -> CounterCell?
    {
        let isCounted = entries.allSatisfy { entry in
            entry.count == 0
                || winners.contains { cell in
                    cell.entries.contains {
                        $0.generation == entry.generation && $0.includes(entry)
                    }
                }
        }
        if isCounted { return nil }
        var all = entries.filter { $0.count > 0 && $0.generation != generation }
        // Drop the oldest generation if the cell is full.
        all = Array(all.suffix(CounterSpecification.generationsMax - 1))
        return CounterCell(all + [Entry(generation: generation)])
    }
}

extension CounterCell.Entry {
    mutating func transfer(_ more: CounterCell.Transfer) {
        if let index = transfers.firstIndex(where: { $0.receiver == more.receiver }) {
            // A cell whose total exceeds `amountMax` is invalid and is never written.
            // Bounded: both amounts are below 2^53, so their sum fits in 64 bits.
            transfers[index].amount += more.amount
        } else {
            transfers.append(more)
            transfers.sort { $0.receiver < $1.receiver }
        }
    }
}

extension CounterCell.Authored {
    /// The sort key of a node's cells. The greatest is merged first.
    fileprivate func joinOrder(for author: Author) -> (Int, UInt64, Int) {
        (
            self.author.generation == author.generation ? 1 : 0,
            cell.entries.reduce(0) { $0 &+ $1.count },
            cell.entries.reduce(0) { $0 + $1.recent.count }
        )
    }
}
