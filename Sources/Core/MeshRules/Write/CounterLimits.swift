// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Checks that an increment fits into a counter, and into the record in which this node totals its
/// increments (its *cell*). See the article `CounterFormat`.
struct CounterLimits {
    let author: Author

    static func check(amount: Int64) throws(WriteRefusal) {
        let limit: Int64 = CounterSpecification.amountMax
        guard amount != 0, (-limit...limit).contains(amount) else {
            throw .amount("an increment must be a non-zero integer from -\(limit) to \(limit)")
        }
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
