// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Gives a write the value of a counter without adding up all of its *cells* (per-node subtotals).
///
/// Each live record version holds one cell. A cell gains an entry whenever its node writes in a new
/// log (a writer generation), as after a reboot. At 64 entries the node starts another cell, so
/// full cells pile up. A full cell is *settled* if no other cell refers to the same generations or
/// increment IDs. Its contribution is then constant, so the sum of the settled cells is cached.
struct CounterView {
    /// The versions that are not in the cached sum. The write needs to examine only these.
    let active: [RecordVersion]
    /// The active cells and the cached sums. They yield the same value as all live cells, and the
    /// same rights (the amount that each node may subtract).
    let cells: [(node: NodeID, cell: CounterCell)]

    init(
        _ live: [RecordVersion], summary: CounterSummary?, writer: WriterGeneration,
        adding: Increment?
    ) {
        // Bypass the cache if the write touches a settled cell, as a very late retry can.
        guard let summary, !summary.settled.contains(writer),
            adding.map({ summary.settled.contains($0) }) != true,
            let remaining = summary.unsettled(of: live)
        else {
            (active, cells) = (live, live.cellsByNode)
            return
        }
        (active, cells) = (remaining, remaining.cellsByNode + summary.settled.sums)
    }

    var value: Int64 { CounterSum(cells).value }
}

/// The cached sum of a counter's settled cells, with the hashes of their versions.
final class CounterSummary: Sendable {
    let settled: SettledCells
    private let settledHashes: [Dot: Digest]
    private let versionCount: Int

    init(of live: [RecordVersion], writer: WriterGeneration) {
        let versions: [RecordVersion] = live.filter { $0.cell != nil }
        settled = SettledCells(among: versions.cellsByNode, currentGeneration: writer)
        settledHashes = settled.indices.reduce(into: [:]) { $0[versions[$1].dot] = versions[$1].id }
        versionCount = live.count
    }

    /// The approximate memory use, measured in set elements.
    var size: Int { 64 + settled.size }

    /// Whether the summary is valid and no version was added, which might let another cell settle.
    func isCurrent(for live: [RecordVersion]) -> Bool {
        live.count == versionCount && unsettled(of: live) != nil
    }

    /// The versions that are not settled; nil if a cached cell is gone or is no longer settled.
    func unsettled(of live: [RecordVersion]) -> [RecordVersion]? {
        let remaining: [RecordVersion] = live.filter { settledHashes[$0.dot] != $0.id }
        let isValid: Bool =
            remaining.count + settledHashes.count == live.count
            && remaining.allSatisfy { $0.cell.map(settled.isIndependent(of:)) ?? true }
        return isValid ? remaining : nil
    }
}
