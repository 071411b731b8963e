// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// How a node updates its cell, which holds its own contribution to a replicated counter.
extension CounterCell {
    /// A cell together with its author.
    package struct Written: Sendable {
        package let author: Author
        package let cell: CounterCell

        package init(_ author: Author, _ cell: CounterCell) {
            (self.author, self.cell) = (author, cell)
        }
    }

    /// Returns the cell that a node writes to apply one more increment.
    ///
    /// The new cell absorbs the node's live cells. A cell stays live beside it only if it comes
    /// from a fork, makes claims about the current generation without being written by it, or does
    /// not fit.
    ///
    /// - Parameters:
    ///   - receiver: Rights to give to another node. The increment's amount is then zero.
    ///   - author: The node and its current writer generation.
    ///   - cells: All live cells of the counter.
    ///   - isComplete: False if newer cells, or those of other nodes, may be missing. Cells of
    ///     earlier generations then stay separate: joining them would sign an outdated state again,
    ///     and could unlist an increment that a missing cell lists too.
    package static func grown(
        by increment: Increment, for receiver: Transfer? = nil, of author: Author,
        beside cells: [Written], isComplete: Bool = true
    ) -> CounterCell {
        var (joined, apart) = (CounterCell([]), cells.filter { $0.author.node != author.node })
        // Start with the current generation's cell, then the longest, which likely includes others.
        let own = cells.filter { $0.author.node == author.node }.sorted { one, other in
            let (mine, theirs) = (one.size(for: author), other.size(for: author))
            return mine > theirs
        }
        for one in own {
            guard isComplete || one.author.life == author.life else {
                apart.append(one)
                continue
            }
            let both = joined.joining(one, keeping: author.life)
            let lives = both.entries.count { $0.life != author.life }
            if lives < CounterTuning.livesMax, both.hasRoomForTransfers, both.counts(joined),
                both.counts(one.cell),
                one.author.life == author.life || both.claims.count <= RightsClaim.joinedMax
            {
                joined = both
            } else {
                apart.append(one)
            }
        }
        var entry = Entry(life: author.life)
        if let place = joined.entries.firstIndex(where: { $0.life == author.life }) {
            entry = joined.entries.remove(at: place)
        }
        entry.count += 1
        // Bounded: totals and amounts are below 2^53.
        entry.total += increment.amount
        entry.recent.append(increment)
        if let receiver { entry.transfer(receiver) }
        joined.entries.append(entry)
        joined.trim(beside: apart)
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
        return fits && cell.hasRoomForTransfers ? cell : nil
    }

    private var hasRoomForTransfers: Bool {
        entries.reduce(0) { $0 + $1.transfers.count } <= CounterSpecification.transfersMax
    }

    /// Takes the later state of each generation, but for `generation` only a state that it wrote.
    private func joining(_ other: Written, keeping life: Life) -> CounterCell {
        var all = self
        all.cancellations += other.cell.cancellations.filter { !cancellations.contains($0) }
        if !other.cell.claims.isEmpty {
            all.claims = RightsClaim.merged(claims + other.cell.claims)
        }
        let places = Dictionary(
            entries.indices.map { (entries[$0].life, $0) }, uniquingKeysWith: { first, _ in first })
        var next = 0
        for entry in other.cell.entries where entry.count > 0 {
            if entry.life == life, other.author.life != life { continue }
            guard let place = places[entry.life] else {
                // Earlier generations go first, in their order, because `trim` starts at the front.
                all.entries.insert(entry, at: next)
                next += 1
                continue
            }
            let here = place + next
            var (later, earlier) = (all.entries[here], entry)
            if (earlier.count, earlier.recent.count) > (later.count, later.recent.count) {
                swap(&later, &earlier)
            }
            let named = Set(later.named)
            let room = later.count - min(later.count, UInt64(later.named.count))
            later.shared += earlier.shared.filter { !named.contains($0) }
                .prefix(Int(clamping: room))
            all.entries[here] = later
        }
        return all
    }

    /// Shortens the recent lists to their limit. An increment that is also listed elsewhere moves
    /// to `shared`, because it would otherwise count twice.
    private mutating func trim(beside others: [Written]) {
        var left = entries.reduce(0) { $0 + $1.recent.count } - CounterSpecification.recentMax
        for index in entries.indices {
            while left > 0, !entries[index].recent.isEmpty {
                let oldest = entries[index].recent.removeFirst()
                left -= 1
                if namer(of: oldest, besides: index, others) != nil {
                    entries[index].shared.append(oldest)
                }
            }
        }
        dropShared(beside: others)
    }

    /// Stops listing some increments. The recent list must stay contiguous, so it loses the
    /// increments before them too; those that another cell lists become shared.
    mutating func unlist(_ increments: Set<Increment>, beside others: [Written]) {
        for index in entries.indices {
            if let last = entries[index].recent.lastIndex(where: increments.contains) {
                let shared = entries[index].recent[...last].filter {
                    namer(of: $0, besides: index, others) != nil
                }
                entries[index].shared += shared
                entries[index].recent.removeSubrange(...last)
            }
            entries[index].shared.removeAll(where: increments.contains)
        }
        dropShared(beside: others)
    }

    /// The index of another cell that lists an increment, or -1 for another entry of this cell.
    private func namer(
        of increment: Increment, besides index: Int, _ others: [Written]
    ) -> Int? {
        if let place = others.firstIndex(where: { $0.cell.names(increment) }) { return place }
        let isOwn = entries.indices.contains {
            $0 != index && entries[$0].named.contains(increment)
        }
        return isOwn ? -1 : nil
    }

    /// Shortens the shared lists to their limit. It evicts from the cell with the most shared
    /// increments first, so that a hostile node cannot crowd out those of other nodes.
    private mutating func dropShared(beside others: [Written]) {
        let count = entries.reduce(0) { $0 + $1.shared.count }
        guard count > CounterSpecification.sharedMax else { return }
        var namers: [(entry: Int, increment: Increment, namer: Int)] = []
        for index in entries.indices {
            for one in entries[index].shared {
                namers.append((index, one, namer(of: one, besides: index, others) ?? .max))
            }
        }
        for _ in CounterSpecification.sharedMax..<count {
            // Increments that no other cell lists any more go first.
            let groups = Dictionary(grouping: namers.indices) { namers[$0].namer }
            let largest = groups.max { one, other in
                (one.key == .max ? 1 : 0, one.value.count, one.key)
                    < (other.key == .max ? 1 : 0, other.value.count, other.key)
            }
            guard let first = largest?.value.min() else { return }
            let gone = namers.remove(at: first)
            entries[gone.entry].shared.removeAll { $0 == gone.increment }
        }
    }

    /// Rewrites a cell that lost a fork, in a new generation.
    ///
    /// - Parameter winners: The live cells of the same node.
    /// - Returns: Nil if they already include all its increments.
    package func again(beside standing: [CounterCell], in life: Life) -> CounterCell? {
        let isCounted = entries.allSatisfy { entry in
            entry.count == 0
                || standing.contains { cell in
                    cell.entries.contains { $0.life == entry.life && $0.counts(entry) }
                }
        }
        if isCounted { return nil }
        var all = entries.filter { $0.count > 0 && $0.life != life }
        // Drop the oldest generation if the cell is full.
        all = Array(all.suffix(CounterSpecification.livesMax - 1))
        return CounterCell(all + [Entry(life: life)])
    }
}

extension CounterCell.Entry {
    mutating func transfer(_ more: CounterCell.Transfer) {
        if let place = transfers.firstIndex(where: { $0.receiver == more.receiver }) {
            // A cell whose total exceeds `amountMax` is invalid and is never written.
            // Bounded: both are below 2^53.
            transfers[place].amount += more.amount
        } else {
            transfers.append(more)
            transfers.sort { $0.receiver < $1.receiver }
        }
    }
}

extension CounterCell.Written {
    /// The sort key of a node's cells. The greatest is joined first.
    fileprivate func size(for author: Author) -> (Int, UInt64, Int) {
        (
            self.author.life == author.life ? 1 : 0, cell.entries.reduce(0) { $0 &+ $1.count },
            cell.entries.reduce(0) { $0 + $1.recent.count }
        )
    }
}
