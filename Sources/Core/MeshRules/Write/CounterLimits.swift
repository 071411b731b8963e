// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Decides whether this node may apply an increment. See the article `CounterFormat`.
///
/// Each node totals its increments in its own record, called a cell. A decrement *with a floor*
/// must not take the counter below zero. It may therefore subtract only this node's *rights*: the
/// part of the counter's value that is reserved for this node.
struct CounterLimits {
    let author: Author
    let succession: RightsSuccession

    static func check(amount: Int64) throws(WriteRefusal) {
        let limit: Int64 = CounterSpecification.amountMax
        guard amount != 0, (-limit...limit).contains(amount) else {
            throw .amount("an increment must be a non-zero integer from -\(limit) to \(limit)")
        }
    }

    /// Throws if a decrement, together with the request's earlier ones, exceeds this node's rights.
    func checkFloor(
        for amount: Int64, of counter: KeyName, view: CounterView, after planned: PlannedKey
    ) throws(WriteRefusal) {
        if amount >= 0 { return }
        let value: Int64 = view.value
        let rights = CounterRights(view.cells, succession: succession)
        // The value caps the rights, because other nodes may have subtracted without a floor.
        let available: Int64 = max(0, min(rights.of(author.node), value))
        // Bounded: both amounts are below 2^53 in magnitude, so the result fits in 64 bits.
        let wanted: Int64 = -amount - planned.added.amount
        guard available < wanted else { return }
        let ownID = CounterCell.Transfer.shortID(of: author.node)
        let lacking: Int64 = min(wanted - available, CounterSpecification.amountMax)
        // If the whole counter is too low, the write fails anyway, so no peer is asked for rights.
        let holders: [CounterRights.Holder] =
            value < wanted ? [] : rights.holders.filter { $0.shortID != ownID }
        throw .floor(
            FloorShortage(
                missingRights: RightsMessage(counter.scope, counter.key, amount: lacking),
                value: value, ownRights: available, holders: holders))
    }

    /// Adds an amount to the planned state of a counter, unless the counter would overflow.
    func add(
        _ amount: Int64, to planned: inout PlannedKey, named key: RecordKey, view: CounterView
    ) throws(WriteRefusal) {
        let limit: Int64 = CounterSpecification.amountMax
        let range: ClosedRange<Int64> = -limit...limit
        let value: Int64 = view.value
        let ownEntries: [CounterCell.Entry] = IncrementEntries.generationTotals(
            of: author.node, among: view.active
        )
        .filter { $0.generation == author.generation }
        // Bounded: the value, each total, the amount and what was added are below 2^53.
        let added: Int64 = planned.added.amount + amount
        let totals: [Int64] = ownEntries.map { $0.total + added } + [added]
        let (before, after) = (value + planned.added.amount, value + added)
        // Partitioned nodes can exceed the range together, so a step towards zero is allowed.
        guard totals.allSatisfy(range.contains),
            range.contains(after) || after.magnitude < before.magnitude,
            ownEntries.allSatisfy({ $0.count < Dot.sequenceMax - UInt64(planned.added.count) })
        else { throw .counterFull("'\(key)' would exceed the counter limit of \(limit)") }
        // A retry is recognised only by the last `recentMax` increments, which the cell lists.
        guard planned.added.count < CounterSpecification.recentMax else {
            throw .limit(
                "a batch can increment '\(key)' at most \(CounterSpecification.recentMax) times")
        }
        planned.added = (added, planned.added.count + 1)
        planned.cellBytes += CounterSpecification.incrementBytesMax
    }
}
