// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshTrust

/// Increments of counters: this node's cell grows, and no other.
extension RecordTransaction {
    /// The increment that a write asks for, with its name.
    func increment(
        _ write: Write, _ amount: Int64, at index: Int, of request: RequestPart
    ) throws(WriteRefusal) -> Increment {
        let most = CounterSpecification.amountMax
        guard amount != 0, (-most...most).contains(amount) else {
            throw .amount("an increment must be a non-zero integer from -\(most) to \(most)")
        }
        guard let increment = request.increment(at: index) else { throw .unnamed(write.key) }
        return increment
    }

    /// The answer to an increment that was taken before, here or at another server: some cell names
    /// it, or this server remembers that one did.
    ///
    /// - Returns: nil for one that is new, as also if its author was revoked with a cut before it.
    func known(_ increment: Increment, of key: RecordKey, in scope: Scope) -> Receipt? {
        known(increment, of: key, in: scope, among: entries(for: increment, of: key, in: scope))
    }

    func known(
        _ increment: Increment, of key: RecordKey, in scope: Scope, among entries: [StoredAnswer]
    ) -> Receipt? {
        let versions = live(key, in: scope)
        let remembered = entries.first { $0.request == IncrementMemory.hash(increment) }
        let listed = versions.first { $0.cell?.names(increment) ?? false }
        return (listed?.dot ?? remembered?.receipts.first?.dot).map {
            counted(at: $0, among: versions)
        }
    }

    /// The stored entries under an increment's name, except those of revoked or lost increments.
    func entries(for increment: Increment, of key: RecordKey, in scope: Scope) -> [StoredAnswer] {
        [
            IncrementMemory.own(increment.name, of: key, in: scope),
            IncrementMemory.name(increment.name, of: key, in: scope),
        ].compactMap(work.answer).filter { entry in
            !isRevoked(entry, in: scope)
                && (!isMissing(entry, in: scope)
                    || IncrementMemory.isCounted(entry, among: live(key, in: scope)))
        }
    }

    /// What is told of an increment that a cell counts.
    private func counted(at dot: Dot, among versions: [HeldVersion]) -> Receipt {
        Receipt(
            dot: dot, live: versions.map(\.dot), isNew: false,
            value: counterValue(of: versions))
    }

    /// The answer to increments of a request of which a neighbour's records show another part: he
    /// took it whole. What no cell names any more is counted in a cell of his that is later, if the
    /// same life wrote it. Another life may have begun because that increment was lost.
    ///
    /// - Parameter taken: who took it, and when.
    /// - Returns: nil where that is not sure of each of them.
    func counted(
        _ part: RequestPart, taken: [(author: Author, stamp: HybridTime)]
    ) -> [Receipt]? {
        if taken.isEmpty { return nil }
        var receipts: [Receipt] = []
        for (index, write) in part.writes.enumerated() {
            guard let increment = part.increment(at: index) else { return nil }
            if let receipt = known(increment, of: write.key, in: part.scope) {
                receipts.append(receipt)
                continue
            }
            let versions = live(write.key, in: part.scope)
            let later = versions.first { version in
                version.cell != nil
                    && taken.contains {
                        $0.author == version.dot.author && $0.stamp <= version.record.stamp
                    }
            }
            guard let later else { return nil }
            receipts.append(counted(at: later.dot, among: versions))
        }
        return receipts
    }

    /// Remembers the answer to a part of a request, unless another server took some of it, and each
    /// increment that this server took.
    mutating func remember(
        _ plan: Plan, of part: RequestPart, _ made: [Receipt], trace: RequestTrace?
    ) {
        guard let naming = part.naming else { return }
        if plan.isOwn {
            work.remember(
                naming.key(in: part.scope),
                StoredAnswer(request: naming.hash, receipts: made.map(\.kept), trace: trace))
        }
        for (index, step) in plan.steps.enumerated() {
            guard case .increment(let increment) = step, let dot = made[index].dot else { continue }
            let key = part.writes[index].key
            let count = IncrementMemory.count(of: dot.author, among: live(key, in: part.scope))
            work.remember(
                IncrementMemory.own(increment.name, of: key, in: part.scope),
                IncrementMemory.entry(increment, at: dot, count: count, trace: trace))
        }
    }

    /// Remembers an increment of a neighbour: its cell lists it for a while only, and a retry can
    /// come later.
    mutating func remember(_ increment: Increment, of key: RecordKey, at dot: Dot, in scope: Scope)
    {
        work.remember(
            IncrementMemory.name(increment.name, of: key, in: scope),
            IncrementMemory.entry(increment, at: dot))
    }

    /// Judges whether a counter has room for one more increment of a request.
    func add(
        _ increment: Increment, to key: inout KeyPlan, _ name: RecordKey, in scope: Scope
    ) throws(WriteRefusal) {
        let most = CounterSpecification.amountMax
        let range = -most...most
        let versions = live(name, in: scope)
        let value = counterValue(of: versions)
        let own = versions.filter { $0.dot.author.node == context.node }.compactMap(\.cell)
            .flatMap(\.entries)
        let present = own.filter { $0.life == life }
        // Bounded: the value, each total, the amount and what was added are below 2^53.
        let added = key.added.amount + increment.amount
        let totals = present.map { $0.total + added } + [added]
        let (before, after) = (value + key.added.amount, value + added)
        // Two servers that were apart can pass the bounds together: then there is a way back.
        guard totals.allSatisfy(range.contains),
            range.contains(after) || after.magnitude < before.magnitude,
            present.allSatisfy({ $0.count < Dot.sequenceMax - UInt64(key.added.count) })
        else { throw .counterFull("'\(name)' would exceed the counter limit of \(most)") }
        // A retry of more would find the first of them named no longer.
        guard key.added.count < CounterSpecification.recentMax else {
            throw .limit(
                "a batch can increment '\(name)' at most \(CounterSpecification.recentMax) times")
        }
        key.added = (added, key.added.count + 1)
        key.cellBytes += CounterSpecification.incrementBytesMax
    }

    /// The cell of this node with one more increment, or one more transfer of rights.
    func grownCell(
        of versions: [HeldVersion], by increment: Increment,
        for receiver: CounterCell.Transfer? = nil, in life: Life, scope: Scope
    ) -> CounterCell {
        .grown(
            by: increment, for: receiver, of: Author(node: context.node, life: life),
            beside: writtenCells(versions), isComplete: !input.missing.mayAffect(scope))
    }

    /// Writes this node's next cell. If a duplicate has left its recent list, it may be time to
    /// cancel that.
    mutating func append(_ cell: CounterCell, of key: RecordKey, at dot: Dot, to scope: Scope) {
        let hasNewShared = cell.entries.contains { entry in
            !entry.shared.isEmpty
                && !live(key, in: scope).contains { version in
                    version.dot.author.node == context.node
                        && version.cell?.entries.contains {
                            $0.life == entry.life && $0.shared == entry.shared
                        } == true
                }
        }
        if hasNewShared { retries.counters.insert(KeyName(scope: scope, key: key)) }
        append(
            cell.record(key, stamp: nextStamp(for: key, in: scope)), at: dot, .counter, to: scope)
    }

    func writtenCells(_ versions: [HeldVersion]) -> [CounterCell.Written] {
        versions.compactMap { version in
            version.cell.map { CounterCell.Written(version.dot.author, $0) }
        }
    }

    func counterValue(of versions: [HeldVersion]) -> Int64 { CounterSum(cells(versions)).value }

    func cells(_ versions: [HeldVersion]) -> [(node: NodeID, cell: CounterCell)] {
        versions.compactMap { version in version.cell.map { (version.dot.author.node, $0) } }
    }
}
