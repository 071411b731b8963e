// SPDX-License-Identifier: Apache-2.0

/// Tracks a position in PostgreSQL's logical replication stream. It decides which changes are new,
/// where a batch may end, and which LSN may be confirmed.
///
/// The stream starts at the slot, which a crash of PostgreSQL can move back. The changes named in
/// the checkpoint must then appear again, which proves that the database has the same history.
///
/// The end of a batch is stored before the batch is written. After a crash, the first batch must
/// reach that stored end. A batch holds only each record's latest value, so no record reverts.
package struct ReplicationCursor: Sendable {
    private typealias Change = ReplicationCheckpoint.Change

    package private(set) var position: ReplicationCheckpoint.Position
    /// All transactions before this have been read.
    package private(set) var readEnd: LSN
    private var expected: [Change]  // The checkpoint's changes that have not reappeared yet.
    /// The change being read. It is nil between transactions.
    private var current: Change?
    private var lastAdmitted: Change?

    package init(
        _ position: ReplicationCheckpoint.Position?, slot: ReplicationSlot?, server: String,
        version: String
    ) throws(SnapshotNeeded) {
        guard let position else { throw .noPosition }
        guard position.server == server else { throw .otherHistory }
        guard position.version == version else { throw .definitionChanged }
        guard let slot, let start = slot.confirmed else { throw .slotLost }
        guard start <= position.confirmed else { throw .slotAhead }
        let checkpointed = [position.applied, position.attempted].compactMap(\.self)
        // A slot before the snapshot, or a WAL that lacks known positions, suggests a restore.
        guard start >= position.snapshot, position.confirmed <= slot.end,
            checkpointed.allSatisfy({ $0.commit < slot.end })
        else { throw .otherHistory }
        (self.position, readEnd, lastAdmitted) = (position, start, position.applied)
        expected = checkpointed.filter { $0.commit >= start }
    }

    package var mayEndBatch: Bool { expected.isEmpty }
    package var isInTransaction: Bool { current != nil }

    /// The columns for which some record may already hold a value from a later transaction. They
    /// must be queried from the table, because the stream's value could be older.
    package var columnsReadAhead: Set<String> {
        Set(position.readAhead.filter { $0.value > (current?.commit ?? readEnd) }.keys)
    }

    package mutating func adopt(version: String) { position.version = version }

    package mutating func markReadAhead(_ columns: [String], until end: LSN) {
        for column in columns { position.readAhead[column] = end }
    }

    package mutating func begin(commit: LSN, time: UInt64) throws(SnapshotNeeded) {
        if let next = expected.first, next.commit < commit { throw .otherHistory }
        current = Change(commit: commit, time: time, ordinal: 0)
    }

    /// Counts a change of the table, and returns whether the mesh still needs it.
    package mutating func admitChange() throws -> Bool {
        current?.ordinal += 1
        guard let current else {
            throw BridgeError("PostgreSQL sent a change outside a transaction")
        }
        if let next = expected.first, next.commit == current.commit, next.time != current.time {
            throw SnapshotNeeded.otherHistory
        }
        expected.removeAll { $0 == current }
        if let last = lastAdmitted, (current.commit, current.ordinal) <= (last.commit, last.ordinal)
        {
            return false
        }
        guard current.commit >= position.confirmed else { throw SnapshotNeeded.otherHistory }
        lastAdmitted = current
        return true
    }

    package mutating func commit(end: LSN) throws(SnapshotNeeded) {
        current = nil
        try reach(end)
    }

    /// Notes that the server has sent every transaction before `end`.
    package mutating func reach(_ end: LSN) throws(SnapshotNeeded) {
        guard current == nil else { return }
        if let next = expected.first, next.commit < end { throw .otherHistory }
        readEnd = max(readEnd, end)
    }

    /// Notes that the admitted changes are about to be written. It requires `mayEndBatch`.
    package mutating func markAttempted() { position.attempted = lastAdmitted }

    /// Notes that the admitted changes are durable. It requires `mayEndBatch`.
    package mutating func markApplied() {
        (position.applied, position.attempted) = (lastAdmitted, nil)
        position.confirmed = max(position.confirmed, readEnd)
    }
}
