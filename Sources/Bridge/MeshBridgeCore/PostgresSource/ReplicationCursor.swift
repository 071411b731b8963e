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
        _ position: ReplicationCheckpoint.Position?, slot: ReplicationSlot?, slotName: String,
        server: String
    ) throws(SnapshotNeeded) {
        guard var position else { throw .noPosition }
        guard position.server == server else { throw .otherHistory }
        guard position.slot ?? slotName == slotName else { throw .slotLost }
        guard let slot, let start = slot.confirmed else { throw .slotLost }
        guard start <= position.confirmed else { throw .slotAhead }
        let checkpointed = [position.applied, position.attempted].compactMap(\.self)
        // A WAL that lacks known positions suggests a restore.
        guard position.confirmed <= slot.end, position.view?.end ?? 0 <= slot.end,
            checkpointed.allSatisfy({ $0.commit < slot.end })
        else { throw .otherHistory }
        position.slot = slotName
        self.position = position
        readEnd = max(start, position.snapshot)
        lastAdmitted = position.applied
        expected = checkpointed.filter { $0.commit >= start }
    }

    package var mayEndBatch: Bool { expected.isEmpty }
    package var isInTransaction: Bool { current != nil }
    package var isAtSnapshot: Bool { readEnd == position.snapshot }

    /// The columns for which some record may already hold a value from a later transaction. They
    /// must be queried from the table, because the stream's value could be older.
    package var columnsReadAhead: Set<String> {
        Set(position.readAhead.filter { $0.value > (current?.commit ?? readEnd) }.keys)
    }

    package mutating func adopt(_ mapper: RowMapper) throws(SnapshotNeeded) {
        guard mapper.continues(from: position.version) else { throw .definitionChanged }
        position.version = mapper.version
    }

    /// Whether a transaction was neither read before the stream restarted nor seen by the snapshot.
    package func needs(transaction: UInt32, commit: LSN) -> Bool {
        commit >= readEnd
            && position.view?.includes(transaction: transaction, commit: commit) != true
    }

    /// Prepares for a restarted stream, which repeats an unfinished transaction from its start.
    package mutating func rewind() { current = nil }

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
