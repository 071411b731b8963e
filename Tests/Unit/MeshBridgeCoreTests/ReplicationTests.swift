// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import Testing

/// Tests how the PostgreSQL source decodes logical replication, and resumes it from a checkpoint.
/// In the model, the snapshot is at WAL position (LSN) 5, and transactions commit at 10, 20 and 30.
@Suite struct ReplicationTests {
    private typealias Position = ReplicationCheckpoint.Position

    private let start = Position(server: "s", version: "v", snapshot: 5)

    private func resume(_ position: Position?, slot: LSN?, end: LSN = 1000) throws
        -> ReplicationCursor
    {
        try ReplicationCursor(
            position, slot: ReplicationSlot(confirmed: slot, end: end), slotName: "n", server: "s")
    }

    /// Streams the prices 0 to 8 of one record, three per transaction, in batches of `size`, and
    /// returns those written. It crashes after writing batch number `crash`, before its checkpoint.
    private func run(_ stored: inout Position, slot: LSN, size: Int, crash: Int?) throws -> [Int] {
        var cursor = try resume(stored, slot: slot)
        var written: [Int] = []
        var count = 0
        for price in 0..<9 {
            let commit = LSN(10 + price / 3 * 10)
            guard commit >= slot else { continue }
            if price % 3 == 0 { try cursor.begin(commit: commit, time: commit) }
            if try cursor.admitChange() { count += 1 }
            if price % 3 == 2 { try cursor.commit(end: commit + 10) }
            guard cursor.mayEndBatch, count >= (price == 8 ? 1 : size) else { continue }
            cursor.markAttempted()
            stored = cursor.position
            written.append(price)
            if written.count == crash { break }
            cursor.markApplied()
            (stored, count) = (cursor.position, 0)
        }
        return written
    }

    @Test(arguments: 1...9, 1...9)
    func `a crash never reverts a value, for any batch sizes`(before: Int, after: Int) throws {
        for crash in 1...9 {
            for slotMovesBack in [false, true] {
                var stored = start
                var prices = try run(&stored, slot: 5, size: before, crash: crash)
                let slot = slotMovesBack ? 5 : stored.confirmed
                prices += try run(&stored, slot: slot, size: after, crash: nil)
                #expect(prices == prices.sorted())
                #expect(prices.last == 8)
            }
        }
    }

    @Test func `a checkpoint reaches another unless it lacks its progress`() throws {
        var cursor = try resume(start, slot: 5)
        var history = [(progress: 0, position: cursor.position)]
        try cursor.begin(commit: 10, time: 10)
        for change in 1...2 {
            _ = try cursor.admitChange()
            cursor.markAttempted()
            history.append((change, cursor.position))
            cursor.markApplied()
            history.append((change, cursor.position))
        }
        try cursor.commit(end: 20)
        cursor.markApplied()
        history.append((3, cursor.position))
        for loaded in history {
            for found in history {
                let checkpoint = ReplicationCheckpoint(position: found.position)
                let reaches = checkpoint.reaches(.init(position: loaded.position))
                #expect(reaches == (found.progress >= loaded.progress))
            }
        }
        for unrelated in [nil, Position(server: "other", version: "v", snapshot: 500)] {
            #expect(!ReplicationCheckpoint(position: unrelated).reaches(.init(position: start)))
        }
    }

    @Test func `a slot that does not match the checkpoint requires a snapshot`() {
        #expect(throws: SnapshotNeeded.noPosition) { try resume(nil, slot: 5) }
        #expect(throws: SnapshotNeeded.slotLost) { try resume(start, slot: nil) }
        #expect(throws: SnapshotNeeded.slotAhead) { try resume(start, slot: 6) }
        #expect(throws: SnapshotNeeded.otherHistory) { try resume(start, slot: 4, end: 4) }
    }

    @Test(arguments: [LSN(29), 30, 31])
    func `a diverged transaction history requires a snapshot`(commit: LSN) throws {
        var stored = start
        _ = try run(&stored, slot: 5, size: 1, crash: nil)
        // A restored database sends another transaction just before, at or after the last one.
        let resumed = try resume(stored, slot: 5)
        #expect(throws: SnapshotNeeded.otherHistory) {
            var cursor = resumed
            try cursor.begin(commit: commit, time: 777)
            for _ in 0..<3 { _ = try cursor.admitChange() }
            try cursor.commit(end: commit + 10)
        }
    }

    @Test func `an update message is decoded, unless it is truncated or too long`() throws {
        // After the WAL header: an update (U) of relation 7, whose old key (K) is one null (n). The
        // new row (N) has two columns: the text (t) "5", and an unchanged value (u).
        let header = "w" + String(repeating: "\0", count: 24)
        let bytes = Array("\(header)U\0\0\0\u{7}K\0\u{1}nN\0\u{2}t\0\0\0\u{1}5u".utf8)
        guard case .change(let change) = try ReplicationMessage(bytes) else {
            Issue.record("the message is not a change")
            return
        }
        #expect(change.relation == 7)
        #expect(change.old == [ColumnValue.null])
        #expect(change.new == [ColumnValue.text([0x35]), .unchanged])
        for length in bytes.indices {
            #expect(throws: BridgeError.self) { try ReplicationMessage(Array(bytes[..<length])) }
        }
        #expect(throws: BridgeError.self) { try ReplicationMessage(bytes + [0]) }
    }
}
