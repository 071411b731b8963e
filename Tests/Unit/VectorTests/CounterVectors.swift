// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshTesting

/// Generates valid and invalid test vectors for counter cells. A cell is one node's contribution to
/// a replicated counter. For each writer generation ("life" in file names) it has a total and lists
/// recent increments.
///
/// Rights are the amount that a node may subtract from the counter, or transfer to other nodes.
enum CounterVectors {
    static func write() throws {
        let two = CounterCell([
            entry(generation: 5, total: -3, [(1, -1), (2, -2)], of: 9),
            entry(generation: 7, total: 4, [(3, 4)]),
        ])
        try `The vectors`().writeValid(
            "counter", two.encoded,
            "Two writer generations; the first lists 2 of its 9 increments.")
        let rewriter = CounterCell.Entry(generation: WriterGeneration(9))
        try `The vectors`().writeValid(
            "counter", named: "again", CounterCell(two.entries + [rewriter]).encoded,
            "A cell discarded by a fork, then rewritten by a new writer generation.")
        func writeInvalid(_ fault: String, _ bytes: [UInt8], _ text: String) throws {
            try RecordVectors.writeRefused("counter", fault, bytes, text)
        }
        func cell(_ entries: [CounterCell.Entry]) -> [UInt8] { CounterCell(entries).encoded }
        try writeInvalid("empty", cell([]), "A cell without entries.")
        try writeInvalid(
            "life-twice", cell([entry(generation: 5), entry(generation: 5)]),
            "A duplicate writer generation.")
        var none = entry(generation: 5, total: 1, [])
        none.count = 0
        try writeInvalid("count-zero", cell([none]), "A nonzero total with no increments.")
        var giving = entry(generation: 5, total: 9, [(1, 9), (2, 0)])
        giving.transfers = [.init(to: 3, amount: 4), .init(to: 8, amount: 1)]
        try `The vectors`().writeValid(
            "counter", named: "transfers", cell([giving]), "Transfers of rights to two servers.")
        giving.transfers.reverse()
        try writeInvalid("transfers-order", cell([giving]), "Recipients in descending order.")
        giving.transfers = [.init(to: 3, amount: 0)]
        try writeInvalid("transfers-zero", cell([giving]), "A transfer of 0.")
        let limit = CounterSpecification.amountMax
        try writeInvalid(
            "total", cell([entry(generation: 5, total: limit + 1, [])]), "A total beyond 2^53 - 1.")
        try writeInvalid(
            "total-low", cell([entry(generation: 5, total: .min, [])]), "A total of -2^63.")
        var overlisted = entry(generation: 5, total: 3, [(1, 1), (2, 2)])
        overlisted.count = 1
        try writeInvalid("named", cell([overlisted]), "More increments listed than counted.")
        let many = (0...CounterSpecification.recentMax).map { (UInt64($0), Int64(1)) }
        try writeInvalid(
            "recent", cell([entry(generation: 5, many)]), "65 listed increments; the limit is 64.")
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
