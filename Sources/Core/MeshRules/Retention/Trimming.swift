// SPDX-License-Identifier: Apache-2.0

/// How much goes of what is kept of superseded records, where there is more than there is room for.
package enum Trim {
    /// Records that one trim takes away of each class, at most.
    package static let rowsMax = 2048
    /// Records beyond the room before a trim is worth its while.
    package static let slack = 512
    private static let estimateMarginBytes: Int = 1 << 20

    /// By how much each share has more than its part, where all have more than there is room for:
    /// those that have most make way for those that have less.
    static func excess(
        of shares: [UndoShare: UndoUsage], room: UndoUsage
    ) -> [UndoShare: UndoUsage] {
        var excess: [UndoShare: UndoUsage] = [:]
        for (share, rows) in above(shares.mapValues(\.rows), room.rows) {
            excess[share, default: UndoUsage()].rows = rows
        }
        for (share, bytes) in above(shares.mapValues(\.bytes), room.bytes) {
            excess[share, default: UndoUsage()].bytes = bytes
        }
        return excess
    }

    /// How many of the oldest of each share are looked at: no more than go at once.
    static func rows(of excess: [UndoShare: UndoUsage]) -> [UndoShare: Int] {
        var (left, rows) = (rowsMax, [UndoShare: Int]())
        let order = excess.sorted { one, other in
            (one.value.bytes, one.value.rows, one.key.number)
                > (other.value.bytes, other.value.rows, other.key.number)
        }
        for (share, over) in order where left > 0 {
            // By bytes nobody knows yet how many it takes.
            let wanted = over.bytes > 0 ? left : min(over.rows, left)
            rows[share] = wanted
            left -= wanted
        }
        return rows
    }

    /// A generous estimate of the records that make up an excess, from their average size.
    ///
    /// Without this limit, each trim of a share of large records would read the whole share.
    static func rowEstimate(for excess: UndoUsage, of usage: UndoUsage) -> Int {
        let average: Int = max(1, usage.bytes / max(1, usage.rows))
        return max(excess.rows, excess.bytes / average + estimateMarginBytes / average + 1)
    }

    /// By how much each goes beyond the highest level at which all together fit the room.
    private static func above(_ amounts: [UndoShare: Int], _ room: Int) -> [UndoShare: Int] {
        guard amounts.values.reduce(0, +) > room else { return [:] }
        var (low, high) = (0, amounts.values.max() ?? 0)
        while low < high {
            let level = (low + high + 1) / 2
            if amounts.values.reduce(0, { $0 + min($1, level) }) <= room {
                low = level
            } else {
                high = level - 1
            }
        }
        return amounts.compactMapValues { $0 > low ? $0 - low : nil }
    }
}
