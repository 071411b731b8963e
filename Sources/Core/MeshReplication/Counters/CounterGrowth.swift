// SPDX-License-Identifier: Apache-2.0

package import MeshCore

extension CounterCell {
    /// A cell with who wrote it.
    package struct Written: Sendable {
        /// Its author.
        package let author: Author
        /// The cell.
        package let cell: CounterCell

        /// Names both.
        package init(_ author: Author, _ cell: CounterCell) {
            (self.author, self.cell) = (author, cell)
        }
    }

    /// The cell that a node writes for one more increment.
    ///
    /// - Parameters:
    ///   - increment: what is added.
    ///   - receiver: who may take more of the counter from now on, and how much; then the increment
    ///     adds nothing. Nil for all others.
    ///   - author: the node, and the life in which it writes.
    ///   - cells: all that live. The new one counts all that the node's own count, but for what a
    ///     machine took under numbers that were taken, what others say of this very life, and lives
    ///     for which it has no room: such a cell goes on to live beside it.
    ///   - isComplete: false if newer cells, or those of other nodes, may be missing. The cells of
    ///     earlier lives then stay as they are: joining them would sign an outdated state again,
    ///     and could unlist an increment that a missing cell lists too.
    package static func grown(
        by increment: Increment, for receiver: Transfer? = nil, of author: Author,
        beside cells: [Written], isComplete: Bool = true
    ) -> CounterCell {
        var (joined, apart) = (CounterCell([]), cells.filter { $0.author.node != author.node })
        // The present life's own state first, then the longest, of which others are likely a part.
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

    /// Adds transfers to a cell that `grown` has just returned; nil if they exceed its limits.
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

    /// Of each life the later state; of the present life what it wrote itself.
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
                // Earlier lives stand first, in the order that they have: the first make way first.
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

    /// Names no more increments than there is room for. One that another life names too stays named
    /// as long as there is room, since it would be counted twice otherwise.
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

    /// Who else names an increment, by the place of its cell; −1 for another life of this one.
    private func namer(
        of increment: Increment, besides index: Int, _ others: [Written]
    ) -> Int? {
        if let place = others.firstIndex(where: { $0.cell.names(increment) }) { return place }
        let isOwn = entries.indices.contains {
            $0 != index && entries[$0].named.contains(increment)
        }
        return isOwn ? -1 : nil
    }

    /// Whoever has most of the shared increments makes way, so that nobody who names very many
    /// pushes out what another had in common with this node.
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
            // What nobody names any more goes first.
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

    /// A cell that lost its place, as the node writes it again in a life that begins for it.
    ///
    /// - Parameter standing: the cells of the same node that stand.
    /// - Returns: nil if they count all of it.
    package func again(beside standing: [CounterCell], in life: Life) -> CounterCell? {
        let isCounted = entries.allSatisfy { entry in
            entry.count == 0
                || standing.contains { cell in
                    cell.entries.contains { $0.life == entry.life && $0.counts(entry) }
                }
        }
        if isCounted { return nil }
        var all = entries.filter { $0.count > 0 && $0.life != life }
        // The oldest make way where a cell has all the lives that there is room for.
        all = Array(all.suffix(CounterSpecification.livesMax - 1))
        return CounterCell(all + [Entry(life: life)])
    }
}

extension CounterCell.Entry {
    mutating func transfer(_ more: CounterCell.Transfer) {
        if let place = transfers.firstIndex(where: { $0.receiver == more.receiver }) {
            // Beyond what a counter holds the cell is none, and is not written.
            // Bounded: both are below 2^53.
            transfers[place].amount += more.amount
        } else {
            transfers.append(more)
            transfers.sort { $0.receiver < $1.receiver }
        }
    }
}

extension CounterCell.Written {
    /// By what cells of one node are put in order before they are joined.
    fileprivate func size(for author: Author) -> (Int, UInt64, Int) {
        (
            self.author.life == author.life ? 1 : 0, cell.entries.reduce(0) { $0 &+ $1.count },
            cell.entries.reduce(0) { $0 + $1.recent.count }
        )
    }
}
