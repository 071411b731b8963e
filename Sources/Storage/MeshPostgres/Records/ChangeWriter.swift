// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Applies one transaction's `StoreChange`s, and updates feed positions, counts and digest leaves.
///
/// Frequent changes are buffered. A rare one runs as its own statement; if it touches buffered
/// tables, it calls `flush` first.
///
/// A superseded record stays stored for a while, in case its successor is revoked. It counts
/// against a quota, its undo bucket (column `share`, which is NULL for a live record). The column
/// `arrival` is a record's position in the change feed, and `life` is the writer generation.
final class ChangeWriter {
    var state: WriterState
    private(set) var dirty: Set<LogSlot> = []
    private(set) var recordsRevoked = 0
    private(set) var losersDropped = 0

    private let session: Session
    private let wallMs: UInt64
    private let expectsLeftovers: Bool
    private var records: RecordBuffer
    private var buffer = WriteBuffer()

    /// - Parameter replacesCorruptRows: Whether to look for a corrupt row at the primary key of
    ///   each new record. That costs a round trip, so only a retried transaction does it.
    init(_ session: Session, state: consuming WriterState, wallMs: UInt64, expectsLeftovers: Bool) {
        self.session = session
        // During a long snapshot, log heads and counts go to separate rows; see `HotRowOverlay`.
        session.overlay = state.overlayPrefix.map {
            Overlay(transaction: session.transaction, prefix: $0)
        }
        self.state = state
        self.wallMs = wallMs
        self.expectsLeftovers = expectsLeftovers
        records = RecordBuffer(session)
    }

    /// Queues the changes, so that later queries of the transaction see them.
    func apply(_ changes: [StoreChange]) throws {
        try records.load(changes.compactMap(existingRecord))
        for change in changes { try apply(change) }
        flush()
    }

    private func flush() {
        records.flush()
        buffer.flush(to: session, state: &state)
    }

    /// The record that a change will look up, for prefetching.
    private func existingRecord(of change: StoreChange) -> LogSlot? {
        switch change {
        case .supersede(let log, let sequence, _, _), .setSuccessor(let log, let sequence, _, _),
            .revive(let log, let sequence), .remove(let log, let sequence):
            LogSlot(log, sequence)
        case .insert(let record): expectsLeftovers ? LogSlot(record.log, record.sequence) : nil
        case .removePast, .commit, .removeCommit, .head, .removeLog, .repair, .hole, .unproven,
            .filled,
            .discard, .notice, .evidence, .forgetEvidence, .loser, .revocation, .idempotencyEntry,
            .generation,
            .epoch, .forgetLoser, .forgetNotices, .metadata:
            nil
        }
    }

    private func apply(_ change: StoreChange) throws {
        let (store, forks) = (session.store, ForkTables(session: session))
        switch change {
        case .insert(let record): try insert(record)
        case .supersede(let log, let sequence, let by, let share),
            .setSuccessor(let log, let sequence, let by, let share):
            try update(LogSlot(log, sequence)) { $0.superseded = (nextPosition(), share, by) }
        case .revive(let log, let sequence):
            try update(LogSlot(log, sequence)) { entry in
                if entry.superseded.take() != nil { entry.position = nextPosition() }
            }
        case .remove(let log, let sequence): try remove(LogSlot(log, sequence))
        case .removePast(let log, let first): try truncate(log, from: first)
        case .discard(let position):
            try remove(where: "store = \(store) AND arrival = \(position)")
        case .repair(let log, let sequence, let id): try repair(LogSlot(log, sequence), id: id)
        case .commit(let header, let signature, let proof, let parity):
            buffer.commits[LogSlot(header.log, header.first)] = HeldCommit(
                header: header, signature: signature, proof: proof, parity: parity, rows: [:])
            if header.first == 1 { invalidateFamily(of: header.log) }
        case .removeCommit(let log, let first):
            buffer.commits[LogSlot(log, first)] = .some(nil)
            if first == 1 { invalidateFamily(of: log) }
        case .head(let log, let head, let header, let signature):
            setHead(of: log, to: head, signed: SignedHeader(header, signature))
        case .removeLog(let log): removeLog(log)
        case .hole(let log, let sequence):
            changeHoles(
                log, sequence...sequence,
                by: """
                    INSERT INTO holdfast.hole
                    VALUES(\(store), \(sequence), \(log.scope), \(log.author)) ON CONFLICT DO NOTHING
                    """)
        case .unproven(let log, let range):
            flush()
            changeHoles(
                log, range,
                by: """
                    INSERT INTO holdfast.hole SELECT store, sequence, scope, author
                    FROM holdfast.record WHERE \(within(log, range)) AND share IS NULL
                    ON CONFLICT DO NOTHING
                    """)
        case .filled(let log, let range):
            changeHoles(log, range, by: "DELETE FROM holdfast.hole WHERE \(within(log, range))")
        case .notice(let name): addFeedNotice(name.key.utf8, in: name.scope)
        case .evidence(let log, let headers):
            try forks.addEvidence(headers, of: log)
            invalidateFamily(of: log)
        case .forgetEvidence(let log):
            forks.removeEvidence(of: log)
            invalidateFamily(of: log)
        case .loser(let name, let node, let message):
            losersDropped += try forks.addLoser(name, of: node, message: message)
        case .forgetLoser(let name): forks.removeLoser(name)
        case .forgetNotices(let last):
            flush()
            FeedQueries(session: session).removeNotices(through: last)
        case .metadata(let name, let value): MetadataTable(session: session).set(name, to: value)
        case .revocation(let revocation): add(revocation)
        case .idempotencyEntry(let name, let response): buffer.responses.append((name, response))
        case .generation(let generation): setColumn("life = \(Int64(bitPattern: generation.value))")
        case .epoch(let name): beginEpoch(name)
        }
    }

    /// Saves which Merkle tree leaves need rehashing.
    func finish() {
        if state.families.count > StoreLimits.cacheEntries { state.families = [:] }
        session.queue(
            for: dirty,
            """
            INSERT INTO holdfast.dirty SELECT \(session.store), number, scope, author
            FROM \(SQL.batch(Array(dirty))) ON CONFLICT DO NOTHING
            """)
    }

    // MARK: Records

    private func nextPosition() -> FeedPosition {
        state.position = state.position.next(at: wallMs)
        return state.position
    }

    /// Adds a record to the counts (+1), or takes it out of them (-1).
    private func count(_ entry: RecordBuffer.Entry, at slot: LogSlot, sign: Int) {
        if let share = entry.superseded?.share {
            state.undo.add(rows: sign, bytes: sign * entry.byteCount, to: share)
        } else {
            buffer.liveCounts[slot.log.scope, default: 0] += sign
            state.liveRecords.note(slot, of: entry.key, isLive: sign > 0)
            markDirty(slot.log, slot.number...slot.number)
        }
    }

    private func insert(_ record: NewRecord) throws {
        let slot = LogSlot(record.log, record.sequence)
        if expectsLeftovers { try remove(slot) }
        count(records.insert(record, at: nextPosition()), at: slot, sign: 1)
    }

    private func update(_ slot: LogSlot, _ change: (inout RecordBuffer.Entry) -> Void) throws {
        guard var entry = try records.entry(at: slot) else { return }
        count(entry, at: slot, sign: -1)
        change(&entry)
        count(entry, at: slot, sign: 1)
        records.update(slot, to: entry)
    }

    private func remove(_ slot: LogSlot) throws {
        guard let entry = try records.entry(at: slot) else { return }
        records.delete(slot)
        didRemove(entry, at: slot)
    }

    @discardableResult
    private func remove(where condition: SQL) throws -> Int {
        let rows = try records.delete(where: condition)
        for (slot, entry) in rows { didRemove(entry, at: slot) }
        return rows.count
    }

    private func didRemove(_ entry: RecordBuffer.Entry, at slot: LogSlot) {
        count(entry, at: slot, sign: -1)
        if entry.superseded == nil { addFeedNotice(entry.key, in: slot.log.scope) }
    }

    private func addFeedNotice(_ key: [UInt8], in scope: Scope) {
        let position = nextPosition()
        buffer.notices[WriteBuffer.Notice(scope: scope, key: key)] = position
    }

    /// Rewrites the hash and the key of a record whose bytes are intact.
    private func repair(_ slot: LogSlot, id: Digest) throws {
        flush()
        let condition = within(slot.log, slot.number...slot.number)
        let rows = try session.rows("SELECT bytes FROM holdfast.record WHERE \(condition)")
        guard let row = rows.first,
            let record = try? Record(decoding: session.decrypted(row.bytes(0)))
        else { return }
        session.queue(
            """
            UPDATE holdfast.record SET id = \(id.array), key = \(record.key.utf8),
            arrival = CASE WHEN share IS NULL THEN \(nextPosition().column) ELSE arrival END
            WHERE \(condition)
            """)
        records.forget(slot)
        state.liveRecords = LiveRecordCache()
        markDirty(slot.log, slot.number...slot.number)
    }

    // MARK: Logs

    private func within(_ log: LogName, _ range: ClosedRange<UInt64>) -> SQL {
        "\(session.within(log)) AND sequence BETWEEN \(range.lowerBound) AND \(range.upperBound)"
    }

    private func markDirty(_ log: LogName, _ range: ClosedRange<UInt64>) {
        let first = DigestTree.leaf(of: max(range.lowerBound, 1))
        for leaf in first...DigestTree.leaf(of: max(range.upperBound, 1)) {
            dirty.insert(LogSlot(log, leaf))
        }
    }

    private func invalidateFamily(of log: LogName) { state.families[log.family] = nil }

    private func setHead(of log: LogName, to head: LogHead, signed: SignedHeader) {
        buffer.heads[log] = (head, signed)
        if state.families[log.family]?.heads[log.author.generation] == nil {
            invalidateFamily(of: log)
        }
        state.families[log.family]?.set(log.author.generation, head)
        // The tree may have grown a level, even if no leaf has changed.
        markDirty(log, head.frontier...head.frontier)
    }

    /// Changes the table `hole`, which lists the records to refetch from peers after corruption.
    private func changeHoles(_ log: LogName, _ range: ClosedRange<UInt64>, by statement: SQL) {
        session.queue(statement)
        markDirty(log, range)
        invalidateFamily(of: log)
    }

    /// Deletes the revoked end of a log, including its commits (table `batch`).
    private func truncate(_ log: LogName, from first: UInt64) throws {
        flush()
        session.queue("DELETE FROM holdfast.hole WHERE \(within(log, first...UInt64.max))")
        session.queue(
            "DELETE FROM holdfast.batch WHERE \(session.within(log)) AND first >= \(first)")
        recordsRevoked += try remove(where: within(log, first...UInt64.max))
        invalidateFamily(of: log)
    }

    private func removeLog(_ log: LogName) {
        buffer.heads[log] = nil
        session.overlay?.removeEntry(of: log)
        session.queue("DELETE FROM holdfast.log WHERE \(session.within(log))")
        ForkTables(session: session).removeEvidence(of: log)
        markDirty(log, 1...1)
        invalidateFamily(of: log)
    }

    // MARK: The store

    private func add(_ revocation: Revocation) {
        let bytes = revocation.encoded
        TrustTables(session: session).addRevocationRow(bytes, hash: Blake2b.hash(bytes))
        session.trust.add(revocation)
    }

    private func setColumn(_ assignment: SQL) {
        session.queue("UPDATE holdfast.store SET \(assignment) WHERE store = \(session.store)")
    }

    /// Gives the change feed a new ID (epoch), which invalidates all earlier cursors.
    private func beginEpoch(_ name: [UInt8]) {
        session.queue("DELETE FROM holdfast.epoch WHERE store = \(session.store)")
        session.queue(
            "INSERT INTO holdfast.epoch VALUES(\(session.store), \(name), \(state.position.column), 0)"
        )
        setColumn("epoch = \(name)")
    }
}
