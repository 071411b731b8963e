// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshTesting

/// Generates valid and invalid test vectors for counter cells. A cell is one node's contribution to
/// a replicated counter. For each writer generation it has a total and lists recent increments.
///
/// In the files' names and descriptions, a "life" is a writer generation, "named" means listed, and
/// a cell that "lost its place" lost a fork. "Rights" are the amount that a node may subtract from
/// the counter, which it can transfer to other nodes.
enum CounterVectors {
    static func write() throws {
        let two = CounterCell([
            entry(generation: 5, total: -3, [(1, -1), (2, -2)], of: 9),
            entry(generation: 7, total: 4, [(3, 4)]),
        ])
        try `The vectors`().writeValid(
            "counter", two.encoded, "Two lives, the first with more than it names.")
        let rewriter = CounterCell.Entry(generation: WriterGeneration(9))
        try `The vectors`().writeValid(
            "counter", named: "again", CounterCell(two.entries + [rewriter]).encoded,
            "A cell that lost its place, as the life that begins for it writes it again.")
        func writeInvalid(_ fault: String, _ bytes: [UInt8], _ text: String) throws {
            try RecordVectors.writeRefused("counter", fault, bytes, text)
        }
        func cell(_ entries: [CounterCell.Entry]) -> [UInt8] { CounterCell(entries).encoded }
        try writeInvalid("empty", cell([]), "No life.")
        try writeInvalid(
            "life-twice", cell([entry(generation: 5), entry(generation: 5)]), "A life twice.")
        var none = entry(generation: 5, total: 1, [])
        none.count = 0
        try writeInvalid("count-zero", cell([none]), "A life that took nothing.")
        var giving = entry(generation: 5, total: 9, [(1, 9), (2, 0)])
        giving.transfers = [.init(to: 3, amount: 4), .init(to: 8, amount: 1)]
        try `The vectors`().writeValid(
            "counter", named: "transfers", cell([giving]), "Rights were given to two servers.")
        giving.transfers.reverse()
        try writeInvalid("transfers-order", cell([giving]), "Their names do not ascend.")
        giving.transfers = [.init(to: 3, amount: 0)]
        try writeInvalid("transfers-zero", cell([giving]), "Rights to nothing.")
        let limit = CounterSpecification.amountMax
        try writeInvalid(
            "total", cell([entry(generation: 5, total: limit + 1, [])]), "A total beyond 2^53 - 1.")
        try writeInvalid(
            "total-low", cell([entry(generation: 5, total: .min, [])]), "The lowest of 64 bits.")
        var overlisted = entry(generation: 5, total: 3, [(1, 1), (2, 2)])
        overlisted.count = 1
        try writeInvalid("named", cell([overlisted]), "More increments are named than there are.")
        let many = (0...CounterSpecification.recentMax).map { (UInt64($0), Int64(1)) }
        try writeInvalid("recent", cell([entry(generation: 5, many)]), "65 increments are named.")
    }

    /// `recent` has the ID and amount of each listed increment, out of `count` increments in all.
    private static func entry(
        generation: UInt64, total: Int64 = 1, _ recent: [(UInt64, Int64)] = [(1, 1)],
        of count: UInt64 = 0
    ) -> CounterCell.Entry {
        var entry = CounterCell.Entry(generation: WriterGeneration(generation))
        entry.recent = recent.map { Increment(id: $0.0, amount: $0.1) }
        (entry.count, entry.total) = (max(count, UInt64(recent.count), 1), total)
        return entry
    }
}
