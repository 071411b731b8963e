// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication

/// Distinguishes a counter that is wrongly negative from one that was allowed to fall below zero.
///
/// Each server records its changes to a counter in its own record, a *cell*. Its *rights* are the
/// part of the total that it may subtract. A decrement *with a floor* is refused if it exceeds
/// those rights, which should keep the total from becoming negative.
package enum FloorBreach {
    /// This record extension says that the last decrement of the cell's server had a floor.
    static let floorFlag: Extensions.Field = Extensions.Field(tag: 140, bytes: [])

    static func usesFloor(_ node: NodeID, among live: [RecordVersion]) -> Bool {
        let nodeCells = live.lazy.filter { $0.dot.author.node == node }
        // A server starts another cell when one is full, so only its newest cell is up to date.
        let latest: RecordVersion? = nodeCells.max { $0.record.stamp < $1.record.stamp }
        return latest?.record.extensions[floorFlag.tag] != nil
    }

    /// Whether clients subtract from these counters, but no server last did so with a floor.
    package static func areUsedWithoutFloor(_ counters: [KeyState]) -> Bool {
        let records: [Record] = counters.flatMap(\.stored).map(\.record)
        if records.contains(where: { $0.extensions[floorFlag.tag] != nil }) { return false }
        return records.contains { record in
            // A cancellation of a repeated addition is a decrement that no client made.
            guard let cell = CounterCell(record), cell.cancellations.isEmpty else { return false }
            return cell.entries.flatMap(\.listed).contains { $0.amount < 0 }
        }
    }

    /// Flags the counter if this node uses a floor and a peer's cell lowered the total below zero.
    static func watch(
        _ counter: KeyName, before: [RecordVersion], at node: NodeID, in work: inout Workspace
    ) {
        guard usesFloor(node, among: before) else { return }
        let value: Int64 = work.liveVersions(counter).counterValue
        if value < 0, value < before.counterValue { work.findings.negativeCounters.insert(counter) }
    }

    /// The last cell of each server that used a floor, yet subtracted more than its rights.
    package static func overdrawnCells(among live: [RecordVersion]) -> [Dot] {
        guard live.counterValue < 0 else { return [] }
        let rights = CounterRights(live.cellsByNode)
        return Dictionary(grouping: live.map(\.dot), by: \.author.node)
            .filter { rights.of($0.key) < 0 && usesFloor($0.key, among: live) }
            .compactMap { $0.value.max() }.sorted()
    }
}
