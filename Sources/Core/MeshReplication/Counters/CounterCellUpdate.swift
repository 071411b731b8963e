// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// How a node updates its cell, which holds its own contribution to a replicated counter.
///
/// A node begins a new *generation* whenever it may have lost writes. The cell has one entry with a
/// total for each generation. A client's retry can make two nodes apply the same increment. Entries
/// therefore list increments by ID, and readers count each ID once. `recent` lists the latest
/// increments. `pinned` lists older increments that also appear in another entry or cell.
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
    /// - Parameter hasAllCells: False if the database may lack cells. The cells of earlier
    ///   generations may then be outdated, so they are not merged. Merging also trims the ID lists.
    ///   If a missing cell listed a trimmed ID too, that increment would count twice.
    /// - Parameter frozen: Further live cells, none of which may be merged.
    package static func incremented(
        by increment: Increment, of author: Author, liveCells cells: [WithAuthor],
        hasAllCells: Bool = true, frozen: [WithAuthor] = []
    ) -> CounterCell {
        var result = CounterCell([])
        var unmergedCells = cells.filter { $0.author.node != author.node } + frozen
        // Merge the current generation's cell first. Continue with the cell that has the most
        // increments, because that cell probably includes the remaining cells.
        let ownCells = cells.filter { $0.author.node == author.node }.sorted {
            $0.mergeOrder(for: author) > $1.mergeOrder(for: author)
        }
        for candidate in ownCells {
            let isCurrentGeneration = candidate.author.generation == author.generation
            guard hasAllCells || isCurrentGeneration else {
                unmergedCells.append(candidate)
                continue
            }
            let merged = result.merging(candidate, current: author.generation)
            let earlierGenerations = merged.entries.count { $0.generation != author.generation }
            let isWithinLimits: Bool =
                earlierGenerations < CounterTuning.generationsMax && merged.isWithinTransferLimit
                && (isCurrentGeneration || merged.claims.count <= RightsClaim.mergedCountMax)
            // If two clones wrote in the same generation, a merge can lose increments of either.
            if isWithinLimits, merged.includes(result), merged.includes(candidate.cell) {
                result = merged
            } else {
                unmergedCells.append(candidate)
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
        result.trimLists(otherCells: unmergedCells)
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

    /// Merges two cells by taking the newer entry of each generation. If a different generation
    /// wrote `other`, the entry for `generation` in `other` is not authoritative and is ignored.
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
            var (kept, discarded) = (merged.entries[shifted], entry)
            if (discarded.count, discarded.recent.count) > (kept.count, kept.recent.count) {
                swap(&kept, &discarded)
            }
            // Combine both `pinned` lists. A valid entry lists at most `count` increments.
            let listed = Set(kept.listed)
            let unlistedCount = kept.count - min(kept.count, UInt64(kept.listed.count))
            kept.pinned += discarded.pinned.filter { !listed.contains($0) }
                .prefix(Int(clamping: unlistedCount))
            merged.entries[shifted] = kept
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
                if otherCopy(of: oldest, exceptEntry: index, others) != .nowhere {
                    entries[index].pinned.append(oldest)
                }
            }
        }
        trimPinned(otherCells: others)
    }

    /// Removes `increments` from the ID lists. `recent` must have no gaps, so removing y from [x,
    /// y, z] also removes x. If another entry or cell lists x, then x moves to `pinned`.
    mutating func stopListing(_ increments: Set<Increment>, otherCells others: [WithAuthor]) {
        for index in entries.indices {
            if let last = entries[index].recent.lastIndex(where: increments.contains) {
                let toPin = entries[index].recent[...last].filter {
                    otherCopy(of: $0, exceptEntry: index, others) != .nowhere
                }
                entries[index].pinned += toPin
                entries[index].recent.removeSubrange(...last)
            }
            entries[index].pinned.removeAll(where: increments.contains)
        }
        trimPinned(otherCells: others)
    }

    /// Where a second copy of an increment is listed. The order breaks ties in `trimPinned`.
    private enum OtherCopy: Hashable, Comparable {
        case inThisCell
        case inCell(index: Int)
        case nowhere
    }

    private func otherCopy(
        of increment: Increment, exceptEntry index: Int, _ others: [WithAuthor]
    ) -> OtherCopy {
        if let match = others.firstIndex(where: { $0.cell.lists(increment) }) {
            return .inCell(index: match)
        }
        let isInThisCell = entries.indices.contains {
            $0 != index && entries[$0].listed.contains(increment)
        }
        return isInThisCell ? .inThisCell : .nowhere
    }

    /// Shortens the `pinned` lists to their limit. A hostile node could fill the lists by repeating
    /// this node's IDs in its own cell. So the pinned increments are grouped by the cell that has
    /// the second copy, and each eviction comes from the largest group.
    private mutating func trimPinned(otherCells others: [WithAuthor]) {
        let count = entries.reduce(0) { $0 + $1.pinned.count }
        guard count > CounterSpecification.pinnedMax else { return }
        var listings: [(entry: Int, increment: Increment, otherCopy: OtherCopy)] = []
        for index in entries.indices {
            for item in entries[index].pinned {
                listings.append((index, item, otherCopy(of: item, exceptEntry: index, others)))
            }
        }
        for _ in CounterSpecification.pinnedMax..<count {
            // An increment that is listed nowhere else no longer needs its pin, so it goes first.
            let groups = Dictionary(grouping: listings.indices) { listings[$0].otherCopy }
            let largest = groups.max { ($0.value.count, $0.key) < ($1.value.count, $1.key) }
            guard let first = (groups[.nowhere] ?? largest?.value)?.min() else { return }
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
