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

    /// Returns the author's cell with one more increment. A decrement or a transfer (amount 0) may
    /// spend rights inherited from absent servers, so the cell then records taking those over.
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

    /// Appends a cell to the log. A flag in the record says whether the node's last decrement had a
    /// floor, so that `FloorBreach` can tell a wrongly negative counter from a permitted one.
    ///
    /// - Parameter hasFloor: Nil if the change is not a decrement, which keeps the previous flag.
    func append(
        _ cell: CounterCell, of counter: KeyName, at dot: Dot, hasFloor: Bool? = nil,
        with writer: inout LogWriter,
        in work: inout Workspace, followUps: inout FollowUps
    ) {
        // A retry can make two nodes apply one increment. A cell *pins* the ID of such a duplicate
        // when it ages out of the recent list. One of the copies may then have to be cancelled.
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
