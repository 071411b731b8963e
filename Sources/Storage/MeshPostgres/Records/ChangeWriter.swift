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
final class ChangeWriter {
    var state: WriterState
    /// The digest leaves that changed.
    private(set) var dirty: Set<Place> = []
    private(set) var recordsCut = 0
    private(set) var losersDropped = 0

    private let session: Session
    private let wall: UInt64
    private let expectsLeftovers: Bool
    private var records: RecordBuffer
    private var buffer = WriteBuffer()

    /// - Parameter expectsLeftovers: Whether to look for a corrupt row at the primary key of each
    ///   new record. That costs a round trip, so it is done only when a transaction is retried.
    init(_ session: Session, state: consuming WriterState, wall: UInt64, expectsLeftovers: Bool) {
        self.session = session
        session.overlay = state.overlayPrefix.map {
            Overlay(transaction: session.transaction, prefix: $0)
        }
        self.state = state
        self.wall = wall
        self.expectsLeftovers = expectsLeftovers
        records = RecordBuffer(session)
    }

    /// Queues the changes, so that later queries of the transaction see them.
    func apply(_ changes: [Change]) throws {
        try records.load(changes.compactMap(existingRecord))
        for change in changes { try apply(change) }
        flush()
    }

    private func flush() {
        records.flush()
        buffer.flush(to: session, state: &state)
    }

    /// The record that a change will look up, for prefetching.
    private func existingRecord(of change: Change) -> Place? {
        switch change {
        case .supersede(let log, let sequence, _, _), .rekey(let log, let sequence, _, _),
            .revive(let log, let sequence), .remove(let log, let sequence):
            Place(log, sequence)
        case .insert(let record): expectsLeftovers ? Place(record.log, record.sequence) : nil
        case .removePast, .commit, .removeCommit, .head, .removeLog, .mend, .hole, .doubt, .filled,
            .discard, .notice, .evidence, .forgetEvidence, .loser, .revocation, .answer, .life,
            .epoch, .forgetLoser, .forgetNotices, .mark:
            nil
        }
    }

    private func apply(_ change: Change) throws {
        let (store, forks) = (session.store, ForkTables(session: session))
        switch change {
        case .insert(let record): try insert(record)
        case .supersede(let log, let sequence, let by, let share),
            .rekey(let log, let sequence, let by, let share):
            try update(Place(log, sequence)) { $0.superseded = (advance(), share, by) }
        case .revive(let log, let sequence):
            try update(Place(log, sequence)) { entry in
                if entry.superseded.take() != nil { entry.position = advance() }
            }
        case .remove(let log, let sequence): try remove(Place(log, sequence))
        case .removePast(let log, let first): try truncate(log, from: first)
        case .discard(let position):
            try remove(where: "store = \(store) AND arrival = \(position)")
        case .mend(let log, let sequence, let id): try repair(Place(log, sequence), id: id)
        case .commit(let header, let signature, let proof, let parity):
            buffer.commits[Place(header.log, header.first)] = HeldCommit(
                header: header, signature: signature, proof: proof, parity: parity, rows: [:])
            if header.first == 1 { forgetFamily(of: header.log) }
        case .removeCommit(let log, let first):
            buffer.commits[Place(log, first)] = .some(nil)
            if first == 1 { forgetFamily(of: log) }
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
        case .doubt(let log, let range):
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
        case .notice(let name): announce(name.key.utf8, in: name.scope)
        case .evidence(let log, let headers):
            try forks.addEvidence(headers, of: log)
            forgetFamily(of: log)
        case .forgetEvidence(let log):
            forks.removeEvidence(of: log)
            forgetFamily(of: log)
        case .loser(let name, let node, let message):
            losersDropped += try forks.addLoser(name, of: node, message: message)
        case .forgetLoser(let name): forks.removeLoser(name)
        case .forgetNotices(let last):
            flush()
            FeedQueries(session: session).removeNotices(through: last)
        case .mark(let name, let value): MarkTable(session: session).set(name, to: value)
        case .revocation(let revocation): add(revocation)
        case .answer(let name, let answer): buffer.answers.append((name, answer))
        case .life(let life): setColumn("life = \(Int64(bitPattern: life.value))")
        case .epoch(let name): beginEpoch(name)
        }
    }

    /// Saves the changed leaves.
    func finish() {
        if state.families.count > StoreLimits.cached { state.families = [:] }
        session.queue(
            for: dirty,
            """
            INSERT INTO holdfast.dirty SELECT \(session.store), number, scope, author
            FROM \(SQL.batch(Array(dirty))) ON CONFLICT DO NOTHING
            """)
    }

    // MARK: Records

    private func advance() -> FeedPosition {
        state.position = state.position.next(at: wall)
        return state.position
    }

    /// Adds a record to the counts (+1), or takes it out of them (-1).
    private func count(_ entry: RecordBuffer.Entry, at place: Place, sign: Int) {
        if let share = entry.superseded?.share {
            state.undo.add(rows: sign, bytes: sign * entry.byteCount, to: share)
        } else {
            buffer.tallies[place.log.scope, default: 0] += sign
            state.liveRecords.note(place, of: entry.key, isLive: sign > 0)
            markDirty(place.log, place.number...place.number)
        }
    }

    private func insert(_ record: NewRecord) throws {
        let place = Place(record.log, record.sequence)
        if expectsLeftovers { try remove(place) }
        count(records.insert(record, at: advance()), at: place, sign: 1)
    }

    private func update(_ place: Place, _ change: (inout RecordBuffer.Entry) -> Void) throws {
        guard var entry = try records.entry(at: place) else { return }
        count(entry, at: place, sign: -1)
        change(&entry)
        count(entry, at: place, sign: 1)
        records.update(place, to: entry)
    }

    private func remove(_ place: Place) throws {
        guard let entry = try records.entry(at: place) else { return }
        records.delete(place)
        removed(entry, at: place)
    }

    @discardableResult
    private func remove(where condition: SQL) throws -> Int {
        let rows = try records.delete(where: condition)
        for (place, entry) in rows { removed(entry, at: place) }
        return rows.count
    }

    private func removed(_ entry: RecordBuffer.Entry, at place: Place) {
        count(entry, at: place, sign: -1)
        if entry.superseded == nil { announce(entry.key, in: place.log.scope) }
    }

    private func announce(_ key: [UInt8], in scope: Scope) {
        let position = advance()
        buffer.notices[WriteBuffer.Notice(scope: scope, key: key)] = position
    }

    /// Rewrites the hash and the key of a record whose bytes are intact.
    private func repair(_ place: Place, id: Digest) throws {
        flush()
        let condition = within(place.log, place.number...place.number)
        let rows = try session.rows("SELECT bytes FROM holdfast.record WHERE \(condition)")
        guard let row = rows.first,
            let record = try? Record(decoding: session.decrypted(row.bytes(0)))
        else { return }
        session.queue(
            """
            UPDATE holdfast.record SET id = \(id.array), key = \(record.key.utf8),
            arrival = CASE WHEN share IS NULL THEN \(advance().column) ELSE arrival END
            WHERE \(condition)
            """)
        records.forget(place)
        state.liveRecords = LiveRecordCache()
        markDirty(place.log, place.number...place.number)
    }

    // MARK: Logs

    private func within(_ log: LogName, _ range: ClosedRange<UInt64>) -> SQL {
        "\(session.within(log)) AND sequence BETWEEN \(range.lowerBound) AND \(range.upperBound)"
    }

    private func markDirty(_ log: LogName, _ range: ClosedRange<UInt64>) {
        let first = DigestTree.leaf(of: max(range.lowerBound, 1))
        for leaf in first...DigestTree.leaf(of: max(range.upperBound, 1)) {
            dirty.insert(Place(log, leaf))
        }
    }

    private func forgetFamily(of log: LogName) { state.families[log.family] = nil }

    private func setHead(of log: LogName, to head: LogHead, signed: SignedHeader) {
        buffer.heads[log] = (head, signed)
        if state.families[log.family]?.heads[log.author.life] == nil { forgetFamily(of: log) }
        state.families[log.family]?.set(log.author.life, head)
        // The tree may have grown a level, even if no leaf has changed.
        markDirty(log, head.frontier...head.frontier)
    }

    private func changeHoles(_ log: LogName, _ range: ClosedRange<UInt64>, by statement: SQL) {
        session.queue(statement)
        markDirty(log, range)
        forgetFamily(of: log)
    }

    private func truncate(_ log: LogName, from first: UInt64) throws {
        flush()
        session.queue("DELETE FROM holdfast.hole WHERE \(within(log, first...UInt64.max))")
        session.queue(
            "DELETE FROM holdfast.batch WHERE \(session.within(log)) AND first >= \(first)")
        recordsCut += try remove(where: within(log, first...UInt64.max))
        forgetFamily(of: log)
    }

    private func removeLog(_ log: LogName) {
        buffer.heads[log] = nil
        session.overlay?.removeEntry(of: log)
        session.queue("DELETE FROM holdfast.log WHERE \(session.within(log))")
        ForkTables(session: session).removeEvidence(of: log)
        markDirty(log, 1...1)
        forgetFamily(of: log)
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

    private func beginEpoch(_ name: [UInt8]) {
        session.queue("DELETE FROM holdfast.epoch WHERE store = \(session.store)")
        session.queue(
            "INSERT INTO holdfast.epoch VALUES(\(session.store), \(name), \(state.position.column), 0)"
        )
        setColumn("epoch = \(name)")
    }
}
