// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshRules
internal import MeshSQL

/// The counters that are saved with each transaction.
struct StoredCounters {
    /// The last position of the change feed. The SQL schema calls a position `arrival`.
    var feedEnd: UInt64 = 0
    /// The last timestamp that was issued.
    var stamp = HybridTime(0)
    /// How many superseded records are retained, so that a revocation or a fork can be undone.
    var undo: [UndoClass: UndoUsage] = [:]

    static func read(_ db: Database) throws -> StoredCounters {
        var counters = StoredCounters()
        if let bytes = try Meta.get(db, "counters") { counters.decode(bytes) }
        // Never reuse a feed position, even if the stored counters are corrupt.
        let highest = try db.first(
            """
            SELECT max(coalesce((SELECT max(arrival) FROM record), 0),
            coalesce((SELECT max(arrival) FROM notice), 0))
            """
        ) { $0.only.sequence }
        counters.feedEnd = max(counters.feedEnd, highest ?? 0)
        return counters
    }

    mutating func add(rows: Int, bytes: Int, to undo: UndoClass) {
        self.undo[undo, default: UndoUsage()].rows += rows
        self.undo[undo, default: UndoUsage()].bytes += bytes
    }

    /// Moves to the next feed position, for which the wall clock sets a lower bound.
    mutating func advanceFeed(at wall: UInt64) {
        feedEnd = FeedPosition(column: feedEnd).next(at: wall).column
    }

    private mutating func decode(_ bytes: [UInt8]) {
        var reader = WireReader(bytes)
        guard let feedEnd = try? reader.u64(), let stamp = try? reader.u64() else { return }
        self.feedEnd = feedEnd
        self.stamp = HybridTime(stamp)
        for undo in UndoClass.allCases {
            guard let rows = try? reader.u64(), let bytes = try? reader.u64() else { return }
            self.undo[undo] = UndoUsage(rows: Int(clamping: rows), bytes: Int(clamping: bytes))
        }
    }

    func save(_ db: Database) throws {
        var writer = WireWriter(reserving: 64)
        writer.u64(feedEnd)
        writer.u64(stamp.value)
        for undo in UndoClass.allCases {
            writer.u64(UInt64(clamping: self.undo[undo]?.rows ?? 0))
            writer.u64(UInt64(clamping: self.undo[undo]?.bytes ?? 0))
        }
        try Meta.set(db, "counters", value: writer.bytes)
    }
}
