// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// The cells (per-node subtotals) of a counter, reduced to what one increment needs.
///
/// Each live record version of a counter holds one cell. A cell gains an entry when its node writes
/// in a new writer generation, and is full at 64, so old cells pile up. A full cell is *settled* if
/// no other cell mentions its entries or its increment IDs. The sum of the settled cells is cached.
struct CounterView {
    /// The versions outside the cached sum. Only these can be updated, or have the increment's ID.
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

    /// The versions that are not settled; nil if a settled cell is gone or another now mentions it.
    func unsettled(of live: [RecordVersion]) -> [RecordVersion]? {
        let remaining: [RecordVersion] = live.filter { settledHashes[$0.dot] != $0.id }
        let isValid: Bool =
            remaining.count + settledHashes.count == live.count
            && remaining.allSatisfy { $0.cell.map(settled.isIndependent(of:)) ?? true }
        return isValid ? remaining : nil
    }
}
