// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshTesting

/// Generates valid and invalid test vectors for counter cells. In the files' names and
/// descriptions, a "life" is a writer generation, and a cell that "lost its place" lost a fork.
enum CounterVectors {
    static func write() throws {
        let two = CounterCell([
            entry(life: 5, total: -3, [(1, -1), (2, -2)], of: 9),
            entry(life: 7, total: 4, [(3, 4)]),
        ])
        try `The vectors`().good(
            "counter", two.encoded, "Two lives, the first with more than it names.")
        let behind = CounterCell.Entry(life: Life(9))
        try `The vectors`().good(
            "counter", named: "again", CounterCell(two.entries + [behind]).encoded,
            "A cell that lost its place, as the life that begins for it writes it again.")
        func bad(_ fault: String, _ bytes: [UInt8], _ text: String) throws {
            try RecordVectors.refused("counter", fault, bytes, text)
        }
        func cell(_ entries: [CounterCell.Entry]) -> [UInt8] { CounterCell(entries).encoded }
        try bad("empty", cell([]), "No life.")
        try bad("life-twice", cell([entry(life: 5), entry(life: 5)]), "A life twice.")
        var none = entry(life: 5, total: 1, [])
        none.count = 0
        try bad("count-zero", cell([none]), "A life that took nothing.")
        var giving = entry(life: 5, total: 9, [(1, 9), (2, 0)])
        giving.transfers = [.init(to: 3, amount: 4), .init(to: 8, amount: 1)]
        try `The vectors`().good(
            "counter", named: "transfers", cell([giving]), "Rights were given to two servers.")
        giving.transfers.reverse()
        try bad("transfers-order", cell([giving]), "Their names do not ascend.")
        giving.transfers = [.init(to: 3, amount: 0)]
        try bad("transfers-zero", cell([giving]), "Rights to nothing.")
        let most = CounterSpecification.amountMax
        try bad("total", cell([entry(life: 5, total: most + 1, [])]), "A total beyond 2^53 - 1.")
        try bad("total-low", cell([entry(life: 5, total: .min, [])]), "The lowest of 64 bits.")
        var named = entry(life: 5, total: 3, [(1, 1), (2, 2)])
        named.count = 1
        try bad("named", cell([named]), "More increments are named than there are.")
        let many = (0...CounterSpecification.recentMax).map { (UInt64($0), Int64(1)) }
        try bad("recent", cell([entry(life: 5, many)]), "65 increments are named.")
    }

    private static func entry(
        life: UInt64, total: Int64 = 1, _ recent: [(UInt64, Int64)] = [(1, 1)], of count: UInt64 = 0
    ) -> CounterCell.Entry {
        var entry = CounterCell.Entry(life: Life(life))
        entry.recent = recent.map { Increment(name: $0.0, amount: $0.1) }
        (entry.count, entry.total) = (max(count, UInt64(recent.count), 1), total)
        return entry
    }
}
