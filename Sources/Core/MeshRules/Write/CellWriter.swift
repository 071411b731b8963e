// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Writes this node's *cell* of a counter: the record with its own total and recent increments.
///
/// A counter's value is the sum of all cells. A decrement *with a floor* must not take the value
/// below zero, so a node may subtract only its own share of the value (its *rights*).
struct CellWriter {
    let missingRecords: MissingRecords
    let erasures: [Scope: ErasureSet]

    /// Returns the author's cell with one more increment. Amount 0 stands for a transfer of rights.
    func nextCell(
        of counter: KeyName, adding increment: Increment, succession: RightsSuccession,
        under rule: PurgeRule?, by author: Author, in work: Workspace
    ) -> CounterCell {
        let view: CounterView = work.counter(counter, writer: author.generation, adding: increment)
        func isFrozen(_ version: RecordVersion) -> Bool {
            version.dot.author != author && rule?.isFrozen(version) == true
        }
        var cell: CounterCell = .incremented(
            by: increment, of: author,
            liveCells: view.active.filter { !isFrozen($0) }.cellsWithAuthors,
            hasAllCells: !missingRecords.mayAffect(counter.scope),
            frozen: view.active.filter(isFrozen).cellsWithAuthors)
        // Before spending or giving rights, record the rights inherited from absent servers.
        if increment.amount <= 0, succession.count > 0 || succession.usesReserves {
            let rights = CounterRights(view.cells, succession: succession)
            cell.claim(rights.inherited(by: author.node), in: author.generation)
            // The centre takes what its other rights do not cover from what it has set aside.
            // Bounded: both amounts are below 2^53 in magnitude, so the result fits in 64 bits.
            let missing: Int64 = -increment.amount - max(0, rights.of(author.node))
            cell.claim(rights.drawing(missing, by: author.node), in: author.generation)
        }
        return cell
    }

    /// Appends a cell to the log. A flag in the record says whether the node's last decrement had a
    /// floor, so that `FloorBreach` can tell a wrongly negative counter from a permitted one.
    ///
    /// - Parameter hasFloor: Nil if the change is not a decrement, which keeps the previous flag.
    func append(
        _ cell: CounterCell, of counter: KeyName, at dot: Dot, hasFloor: Bool? = nil,
        with writer: inout LogWriter, in work: inout Workspace, followUps: inout FollowUps
    ) {
        // If two nodes applied the same increment, the cell keeps (*pins*) the increment's ID. When
        // an ID is newly pinned, schedule a check of whether this node must undo the increment.
        if pinsNewIncrements(cell, of: dot.author.node, comparedTo: work.liveVersions(counter)) {
            followUps.retries.counters.insert(counter)
        }
        let stamp: HybridTime = writer.author.nextStamp(
            for: counter.key, after: erasures[counter.scope])
        let setsFlag: Bool =
            hasFloor ?? FloorBreach.usesFloor(dot.author.node, among: work.liveVersions(counter))
        writer.append(
            cell.record(counter.key, stamp: stamp, adding: setsFlag ? FloorBreach.floorFlag : nil),
            at: dot, merge: .counter, to: counter.scope, in: &work, followUps: &followUps)
    }

    private func pinsNewIncrements(
        _ cell: CounterCell, of node: NodeID, comparedTo live: [RecordVersion]
    ) -> Bool {
        cell.entries.contains { entry in
            !entry.pinned.isEmpty
                && !live.contains { version in
                    version.dot.author.node == node
                        && version.cell?.entries.contains {
                            $0.generation == entry.generation && $0.pinned == entry.pinned
                        } == true
                }
        }
    }
}

/// The live versions of a counter.
extension [RecordVersion] {
    var counterValue: Int64 { CounterSum(cellsByNode).value }

    var cellsByNode: [(node: NodeID, cell: CounterCell)] {
        compactMap { version in version.cell.map { (version.dot.author.node, $0) } }
    }

    var cellsWithAuthors: [CounterCell.WithAuthor] {
        compactMap { version in version.cell.map { CounterCell.WithAuthor(version.dot.author, $0) }
        }
    }
}
