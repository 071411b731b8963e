// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Writes this node's *cell* of a counter: the record with its own total and recent increments.
///
/// A counter's value is the sum of all cells. A node never changes the cell of another. A decrement
/// *with a floor* may subtract only the node's *rights*, which are its part of the value.
struct CellWriter {
    private let missing: MissingRecords
    private let erasures: [Scope: ErasureSet]

    init(missing: MissingRecords, erasures: [Scope: ErasureSet]) {
        self.missing = missing
        self.erasures = erasures
    }

    /// Returns the author's cell with one more increment. Unless the amount is positive, the cell
    /// also claims the rights that `succession` passes from former servers to the author.
    func next(
        of counter: KeyName, adding increment: Increment, succession: RightsSuccession,
        by author: Author, in work: Workspace
    ) -> CounterCell {
        let view: CounterView = work.counter(counter, writer: author.generation, adding: increment)
        var cell: CounterCell = .incremented(
            by: increment, of: author, beside: view.active.writtenCells,
            isComplete: !missing.mayAffect(counter.scope))
        if increment.amount <= 0, succession.count > 0 {
            let rights = CounterRights(view.cells, succession: succession)
            cell.claim(rights.inherited(by: author.node), in: author.generation)
        }
        return cell
    }

    /// - Parameter hasFloor: Whether the new decrement has a floor; nil for any other change.
    func append(
        _ cell: CounterCell, of counter: KeyName, at dot: Dot, hasFloor: Bool? = nil,
        with writer: inout LogWriter,
        in work: inout Workspace, followUps: inout FollowUps
    ) {
        // A retry can make two nodes apply one increment. When that increment ages out of the
        // cell's `recent` list into `shared`, one of the two copies may have to be cancelled.
        if hasNewSharedIncrements(cell, of: dot.author.node, comparedTo: work.live(counter)) {
            followUps.retries.counters.insert(counter)
        }
        let stamp: HybridTime = writer.author.nextStamp(
            for: counter.key, after: erasures[counter.scope])
        let usesFloor: Bool =
            hasFloor ?? FloorBreach.usesFloor(dot.author.node, among: work.live(counter))
        writer.append(
            cell.record(counter.key, stamp: stamp, adding: usesFloor ? FloorBreach.field : nil),
            at: dot, merge: .counter, to: counter.scope,
            in: &work, followUps: &followUps)
    }

    private func hasNewSharedIncrements(
        _ cell: CounterCell, of node: NodeID, comparedTo live: [HeldVersion]
    ) -> Bool {
        cell.entries.contains { entry in
            !entry.shared.isEmpty
                && !live.contains { version in
                    version.dot.author.node == node
                        && version.cell?.entries.contains {
                            $0.generation == entry.generation && $0.shared == entry.shared
                        } == true
                }
        }
    }
}

/// The live versions of a counter.
extension [HeldVersion] {
    var counterValue: Int64 { CounterSum(cellsByNode).value }

    var cellsByNode: [(node: NodeID, cell: CounterCell)] {
        compactMap { version in version.cell.map { (version.dot.author.node, $0) } }
    }

    var writtenCells: [CounterCell.Authored] {
        compactMap { version in version.cell.map { CounterCell.Authored(version.dot.author, $0) } }
    }
}
