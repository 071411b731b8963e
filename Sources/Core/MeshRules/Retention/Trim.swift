// SPDX-License-Identifier: Apache-2.0

/// Calculates how many retained superseded records to delete when they exceed their capacity.
///
/// Superseded records are retained so that a revoked server's overwrites can be undone. A bucket
/// has those with the same writer and overwriter. Buckets divide the capacity by max-min fairness.
package enum Trim {
    /// The maximum number of records that one trim deletes from each `UndoClass`.
    package static let rowsMax = 2048
    /// A trim is worthwhile only once the capacity is exceeded by this many records.
    package static let slack = 512
    private static let estimateMarginBytes: Int = 1 << 20

    /// How much each bucket has to lose for the total to fit. The largest buckets lose first.
    static func excess(
        of buckets: [UndoBucket: UndoUsage], capacity: UndoUsage
    ) -> [UndoBucket: UndoUsage] {
        var excess: [UndoBucket: UndoUsage] = [:]
        for (bucket, rows) in excessOverFairShare(buckets.mapValues(\.rows), capacity.rows) {
            excess[bucket, default: UndoUsage()].rows = rows
        }
        for (bucket, bytes) in excessOverFairShare(buckets.mapValues(\.bytes), capacity.bytes) {
            excess[bucket, default: UndoUsage()].bytes = bytes
        }
        return excess
    }

    /// How many of each bucket's oldest records to read, up to `rowsMax` in total.
    static func rows(of excess: [UndoBucket: UndoUsage]) -> [UndoBucket: Int] {
        var (left, rows) = (rowsMax, [UndoBucket: Int]())
        let order = excess.sorted { lhs, rhs in
            (lhs.value.bytes, lhs.value.rows, lhs.key.number)
                > (rhs.value.bytes, rhs.value.rows, rhs.key.number)
        }
        for (bucket, surplus) in order where left > 0 {
            // It is not yet known how many records make up an excess of bytes.
            let wanted = surplus.bytes > 0 ? left : min(surplus.rows, left)
            rows[bucket] = wanted
            left -= wanted
        }
        return rows
    }

    /// A generous estimate of the records that make up an excess, from their average size.
    ///
    /// Without this limit, each trim of a bucket of large records would read the whole bucket.
    static func rowEstimate(for excess: UndoUsage, of usage: UndoUsage) -> Int {
        let average: Int = max(1, usage.bytes / max(1, usage.rows))
        return max(excess.rows, excess.bytes / average + estimateMarginBytes / average + 1)
    }

    /// Finds the highest cap under which the total fits, and returns each bucket's excess over it.
    private static func excessOverFairShare(_ amounts: [UndoBucket: Int], _ capacity: Int)
        -> [UndoBucket: Int]
    {
        guard amounts.values.reduce(0, +) > capacity else { return [:] }
        var (low, high) = (0, amounts.values.max() ?? 0)
        while low < high {
            let level = (low + high + 1) / 2
            if amounts.values.reduce(0, { $0 + min($1, level) }) <= capacity {
                low = level
            } else {
                high = level - 1
            }
        }
        return amounts.compactMapValues { $0 > low ? $0 - low : nil }
    }
}
