// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// How a node updates its cell, which holds its own contribution to a replicated counter.
///
/// A node begins a new *generation* whenever it may have lost writes, and its cell has an entry
/// with the total of each. A client's retry can make two nodes apply one increment, so entries also
/// *list* increments by ID, and readers count each ID once. `recent` lists the latest increments,
/// and `pinned` keeps older ones that another entry or cell lists too.
///
/// A cell also records the duplicates that its node has undone (`cancellations`), and the rights to
/// decrement that it has given away (`transfers`) or taken over from absent nodes (`claims`).
extension CounterCell {
    package struct WithAuthor: Sendable {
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
    /// - Parameter hasAllCells: False if the database may lack cells. Those of earlier generations
    ///   are then not merged: they may be outdated, and trimming their lists could drop the ID of a
    ///   duplicate whose other copy is in a missing cell.
    package static func incremented(
        by increment: Increment, of author: Author, liveCells cells: [WithAuthor],
        hasAllCells: Bool = true
    ) -> CounterCell {
        var (result, separate) = (CounterCell([]), cells.filter { $0.author.node != author.node })
        // Start with the current generation's cell, then the longest, which likely includes others.
        let ownCells = cells.filter { $0.author.node == author.node }.sorted {
            $0.mergeOrder(for: author) > $1.mergeOrder(for: author)
        }
        for candidate in ownCells {
            guard hasAllCells || candidate.author.generation == author.generation else {
                separate.append(candidate)
                continue
            }
            let merged = result.merging(candidate, current: author.generation)
            let earlierCount = merged.entries.count { $0.generation != author.generation }
            // Merge only if the result is within the size limits and includes both inputs. That can
            // fail after a fork, in which two clones of a machine wrote in the same generation.
            if earlierCount < CounterTuning.generationsMax, merged.isWithinTransferLimit,
                merged.includes(result),
                merged.includes(candidate.cell),
                candidate.author.generation == author.generation
                    || merged.claims.count <= RightsClaim.mergedCountMax
            {
                result = merged
            } else {
                separate.append(candidate)
            }
        }
        // Apply the increment to the current generation's entry, which must come last.
        var entry = Entry(generation: author.generation)
        if let index = result.entries.firstIndex(where: { $0.generation == author.generation }) {
            entry = result.entries.remove(at: index)
        }
        entry.count += 1
        // Bounded: totals and amounts are below 2^53, so their sum fits in 64 bits.
        entry.total += increment.amount
        entry.recent.append(increment)
        result.entries.append(entry)
        result.trimLists(otherCells: separate)
        result.cancellations = Cancellation.compacted(result.cancellations)
        return result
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

    /// Merges two cells by taking the newer entry of each generation. The current generation's
    /// entry is taken only from a cell that this generation wrote, as no other is authoritative.
    private func merging(_ other: WithAuthor, current generation: WriterGeneration) -> CounterCell {
        var merged = self
        merged.cancellations += other.cell.cancellations.filter { !cancellations.contains($0) }
        if !other.cell.claims.isEmpty {
            merged.claims = RightsClaim.merged(claims + other.cell.claims)
        }
        let indices = Dictionary(
            entries.indices.map { (entries[$0].generation, $0) },
            uniquingKeysWith: { first, _ in first })
        var inserted = 0
        for entry in other.cell.entries where entry.count > 0 {
            if entry.generation == generation, other.author.generation != generation { continue }
            guard let index = indices[entry.generation] else {
                // Earlier generations go first, in order, because `trimLists` starts at the front.
                merged.entries.insert(entry, at: inserted)
                inserted += 1
                continue
            }
            let shifted = index + inserted
            var (later, earlier) = (merged.entries[shifted], entry)
            if (earlier.count, earlier.recent.count) > (later.count, later.recent.count) {
                swap(&later, &earlier)
            }
            // Keep the pins of both, but never list more increments than the entry has applied.
            let listed = Set(later.listed)
            let unlistedCount = later.count - min(later.count, UInt64(later.listed.count))
            later.pinned += earlier.pinned.filter { !listed.contains($0) }
                .prefix(Int(clamping: unlistedCount))
            merged.entries[shifted] = later
        }
        return merged
    }

    /// Shortens the recent lists to their limit. An increment that is also listed elsewhere moves
    /// to `pinned`, because it would otherwise count twice.
    private mutating func trimLists(otherCells others: [WithAuthor]) {
        var excess = entries.reduce(0) { $0 + $1.recent.count } - CounterSpecification.recentMax
        for index in entries.indices {
            while excess > 0, !entries[index].recent.isEmpty {
                let oldest = entries[index].recent.removeFirst()
                excess -= 1
                if cellIndex(listing: oldest, exceptEntry: index, others) != nil {
                    entries[index].pinned.append(oldest)
                }
            }
        }
        trimPinned(otherCells: others)
    }

    /// Removes increments from the lists. The recent list must stay contiguous, so it loses the
    /// increments before them too; those that are listed elsewhere are pinned.
    mutating func stopListing(_ increments: Set<Increment>, otherCells others: [WithAuthor]) {
        for index in entries.indices {
            if let last = entries[index].recent.lastIndex(where: increments.contains) {
                let toPin = entries[index].recent[...last].filter {
                    cellIndex(listing: $0, exceptEntry: index, others) != nil
                }
                entries[index].pinned += toPin
                entries[index].recent.removeSubrange(...last)
            }
            entries[index].pinned.removeAll(where: increments.contains)
        }
        trimPinned(otherCells: others)
    }

    /// Finds where else an increment is listed. Returns an index into `others`, -1 for another
    /// entry of this cell, or nil for nowhere.
    private func cellIndex(
        listing increment: Increment, exceptEntry index: Int, _ others: [WithAuthor]
    ) -> Int? {
        if let match = others.firstIndex(where: { $0.cell.lists(increment) }) {
            return match
        }
        let isInThisCell = entries.indices.contains {
            $0 != index && entries[$0].listed.contains(increment)
        }
        return isInThisCell ? -1 : nil
    }

    /// Shortens the pinned lists to their limit. It groups the pins by the other cell that lists
    /// them and evicts from the largest group, so a hostile node cannot crowd out the other pins.
    private mutating func trimPinned(otherCells others: [WithAuthor]) {
        let count = entries.reduce(0) { $0 + $1.pinned.count }
        guard count > CounterSpecification.pinnedMax else { return }
        var listings: [(entry: Int, increment: Increment, cell: Int)] = []
        for index in entries.indices {
            for item in entries[index].pinned {
                listings.append(
                    (index, item, cellIndex(listing: item, exceptEntry: index, others) ?? .max))
            }
        }
        for _ in CounterSpecification.pinnedMax..<count {
            // The group `.max` has the pins that are listed nowhere else any more. They go first.
            let groups = Dictionary(grouping: listings.indices) { listings[$0].cell }
            let largest = groups.max { item, other in
                (item.key == .max ? 1 : 0, item.value.count, item.key)
                    < (other.key == .max ? 1 : 0, other.value.count, other.key)
            }
            guard let first = largest?.value.min() else { return }
            let dropped = listings.remove(at: first)
            entries[dropped.entry].pinned.removeAll { $0 == dropped.increment }
        }
    }

    /// Copies a cell from the discarded branch of a fork into a new generation, so that its
    /// increments still count. Returns nil if the node's `liveCells` already include them all.
    package func rewritten(unlessIn liveCells: [CounterCell], in generation: WriterGeneration)
        -> CounterCell?
    {
        let isCounted = entries.allSatisfy { entry in
            entry.count == 0
                || liveCells.contains { cell in
                    cell.entries.contains {
                        $0.generation == entry.generation && $0.includes(entry)
                    }
                }
        }
        if isCounted { return nil }
        var carried = entries.filter { $0.count > 0 && $0.generation != generation }
        // Drop the oldest generation if the cell is full.
        carried = Array(carried.suffix(CounterSpecification.generationsMax - 1))
        return CounterCell(carried + [Entry(generation: generation)])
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

extension CounterCell.WithAuthor {
    /// The sort key of a node's cells. The greatest is merged first.
    fileprivate func mergeOrder(for author: Author) -> (Int, UInt64, Int) {
        (
            self.author.generation == author.generation ? 1 : 0,
            cell.entries.reduce(0) { $0 &+ $1.count },
            cell.entries.reduce(0) { $0 + $1.recent.count }
        )
    }
}
