// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Applies one transaction's `StoreChange`s, and updates feed positions, counts and Merkle leaves.
///
/// Frequent kinds of change are buffered and written in bulk. A rare change runs as a separate
/// statement, and must call `flush` first if the statement touches a buffered table.
///
/// When record B supersedes record A, A stays stored for a while in case B is revoked. A then
/// counts against a space quota, the `UndoBucket` in the column `share`. A current record has a
/// NULL `share`. The column `arrival` is a change feed position, and `life` is the writer
/// generation.
final class ChangeWriter {
    var state: WriterState
    private(set) var dirtyLeaves: Set<LogSlot> = []
    private(set) var recordsRevoked = 0
    private(set) var losingCommitsDropped = 0

    private let session: Session
    private let wallMs: UInt64
    private let replacesCorruptRows: Bool
    private var records: RecordBuffer
    private var buffer = WriteBuffer()

    /// - Parameter replacesCorruptRows: Whether to look for a corrupt row at the primary key of
    ///   each new record. That costs a round trip, so only a retried transaction does it.
    init(
        _ session: Session, state: consuming WriterState, wallMs: UInt64, replacesCorruptRows: Bool
    ) {
        self.session = session
        // During a long snapshot, log heads and counts go to separate rows; see `HotRowOverlay`.
        session.overlay = state.overlayPrefix.map {
            HotRowOverlay(transaction: session.transaction, prefix: $0)
        }
        self.state = state
        self.wallMs = wallMs
        self.replacesCorruptRows = replacesCorruptRows
        records = RecordBuffer(session)
    }

    /// Queues the changes, so that later queries of the transaction see them.
    func apply(_ changes: [StoreChange]) throws {
        try records.load(changes.compactMap(recordToPrefetch))
        for change in changes { try apply(change) }
        flush()
    }

    private func flush() {
        records.flush()
        buffer.flush(to: session, state: &state)
    }

    private func recordToPrefetch(of change: StoreChange) -> LogSlot? {
        switch change {
        case .supersede(let log, let sequence, _, _), .setSuccessor(let log, let sequence, _, _),
            .revive(let log, let sequence), .remove(let log, let sequence):
            LogSlot(log, sequence)
        case .insert(let record): replacesCorruptRows ? LogSlot(record.log, record.sequence) : nil
        case .truncateLog, .storeCommit, .removeCommit, .setHead, .removeLog, .repairHash,
            .markMissing, .markUnsigned, .markRepaired, .removeCorrupt, .reportKeyChange,
            .storeEvidence, .removeEvidence, .storeLosingCommit, .storeRevocation,
            .storeIdempotencyEntry, .beginGeneration, .beginFeedEpoch, .removeLosingCommit,
            .removeFeedNotices, .setMetadata:
            nil
        }
    }

    private func apply(_ change: StoreChange) throws {
        let (store, forks) = (session.store, ForkTables(session: session))
        switch change {
        case .insert(let record): try insert(record)
        case .supersede(let log, let sequence, let by, let bucket),
            .setSuccessor(let log, let sequence, let by, let bucket):
            try update(LogSlot(log, sequence)) { $0.superseded = (nextPosition(), bucket, by) }
        case .revive(let log, let sequence):
            try update(LogSlot(log, sequence)) { entry in
                if entry.superseded != nil { entry.position = nextPosition() }
                entry.superseded = nil
            }
        case .remove(let log, let sequence): try remove(LogSlot(log, sequence))
        case .truncateLog(let log, let first): try truncate(log, from: first)
        case .removeCorrupt(let position):
            try remove(where: "store = \(store) AND arrival = \(position)")
        case .repairHash(let log, let sequence, let id): try repair(LogSlot(log, sequence), id: id)
        case .storeCommit(let header, let signature, let proof, let parity):
            buffer.commits[LogSlot(header.log, header.first)] = StoredCommit(
                header: header, signature: signature, proof: proof, parity: parity, rows: [:])
            if header.first == 1 { dropCachedHeads(of: header.log) }
        case .removeCommit(let log, let first):
            buffer.commits[LogSlot(log, first)] = .some(nil)  // A stored nil deletes the row.
            if first == 1 { dropCachedHeads(of: log) }
        case .setHead(let log, let head, let header, let signature):
            setHead(of: log, to: head, signed: SignedHeader(header, signature))
        case .removeLog(let log): removeLog(log)
        case .markMissing(let log, let sequence):
            updateRefetchList(
                log, sequence...sequence,
                by: """
                    INSERT INTO holdfast.hole
                    VALUES(\(store), \(sequence), \(log.scope), \(log.author)) ON CONFLICT DO NOTHING
                    """)
        case .markUnsigned(let log, let range):
            flush()
            updateRefetchList(
                log, range,
                by: """
                    INSERT INTO holdfast.hole SELECT store, sequence, scope, author
                    FROM holdfast.record WHERE \(within(log, range)) AND share IS NULL
                    ON CONFLICT DO NOTHING
                    """)
        case .markRepaired(let log, let range):
            updateRefetchList(
                log, range, by: "DELETE FROM holdfast.hole WHERE \(within(log, range))")
        case .reportKeyChange(let name): addRemovalToFeed(name.key.utf8, in: name.scope)
        case .storeEvidence(let log, let headers):
            try forks.addEvidence(headers, of: log)
            dropCachedHeads(of: log)
        case .removeEvidence(let log):
            forks.removeEvidence(of: log)
            dropCachedHeads(of: log)
        case .storeLosingCommit(let name, let node, let message):
            losingCommitsDropped += try forks.addLosingCommit(name, of: node, message: message)
        case .removeLosingCommit(let name): forks.removeLosingCommit(name)
        case .removeFeedNotices(let scope, let last):
            flush()
            FeedQueries(session: session).deleteRemovals(of: scope, through: last)
        case .setMetadata(let name, let value): MetadataTable(session: session).set(name, to: value)
        case .storeRevocation(let revocation): add(revocation)
        case .storeIdempotencyEntry(let name, let response):
            buffer.idempotencyEntries.append((name, response))
        case .beginGeneration(let generation):
            setColumn("life = \(Int64(bitPattern: generation.value))")
        case .beginFeedEpoch(let name, let keepsEarlier): beginFeedEpoch(name, keepsEarlier)
        }
    }

    /// Trims the cache of log heads, and saves which Merkle tree leaves need rehashing.
    func finish() {
        if state.logsByNode.count > StoreLimits.cacheEntries { state.logsByNode = [:] }
        session.queue(
            for: dirtyLeaves,
            """
            INSERT INTO holdfast.dirty SELECT \(session.store), number, scope, author
            FROM \(SQL.inputTable(Array(dirtyLeaves))) ON CONFLICT DO NOTHING
            """)
    }

    // MARK: Records

    private func nextPosition() -> FeedPosition {
        state.feedEnd = state.feedEnd.next(at: wallMs)
        return state.feedEnd
    }

    private func adjustCounts(_ entry: RecordBuffer.Entry, at slot: LogSlot, sign: Int) {
        if let bucket = entry.superseded?.bucket {
            state.undoLedger.add(rows: sign, bytes: sign * entry.byteCount, to: bucket)
        } else {
            buffer.liveCountDeltas[slot.log.scope, default: 0] += sign
            state.liveRecords.update(slot, of: entry.key, isLive: sign > 0)
            markDirty(slot.log, slot.number...slot.number)
        }
    }

    private func insert(_ record: NewRecord) throws {
        let slot = LogSlot(record.log, record.sequence)
        if replacesCorruptRows { try remove(slot) }
        adjustCounts(records.insert(record, at: nextPosition()), at: slot, sign: 1)
    }

    private func update(_ slot: LogSlot, _ change: (inout RecordBuffer.Entry) -> Void) throws {
        guard var entry = try records.entry(at: slot) else { return }
        adjustCounts(entry, at: slot, sign: -1)
        change(&entry)
        adjustCounts(entry, at: slot, sign: 1)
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
        adjustCounts(entry, at: slot, sign: -1)
        if entry.superseded == nil { addRemovalToFeed(entry.key, in: slot.log.scope) }
    }

    private func addRemovalToFeed(_ key: [UInt8], in scope: Scope) {
        let position = nextPosition()
        buffer.feedRemovals[WriteBuffer.RemovedKey(scope: scope, key: key)] = position
    }

    /// Rewrites the hash and the key of a record whose bytes are intact.
    private func repair(_ slot: LogSlot, id: Digest) throws {
        flush()
        let condition = within(slot.log, slot.number...slot.number)
        let rows = try session.rows("SELECT bytes FROM holdfast.record WHERE \(condition)")
        guard let row = rows.first,
            let record = try? Record(decoding: session.decrypted(row.only.bytes))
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
            dirtyLeaves.insert(LogSlot(log, leaf))
        }
    }

    /// A cached head also reflects its log's first commit, fork evidence and missing records.
    private func dropCachedHeads(of log: LogName) { state.logsByNode[log.nodeLogs] = nil }

    private func setHead(of log: LogName, to head: LogHead, signed: SignedHeader) {
        buffer.heads[log] = (head, signed)
        if state.logsByNode[log.nodeLogs]?.heads[log.author.generation] == nil {
            dropCachedHeads(of: log)
        }
        state.logsByNode[log.nodeLogs]?.set(log.author.generation, head)
        // The tree may have grown a level, even if no leaf has changed.
        markDirty(log, head.frontier...head.frontier)
    }

    /// Changes the table `hole`, which lists the records to refetch from peers after corruption.
    private func updateRefetchList(_ log: LogName, _ range: ClosedRange<UInt64>, by statement: SQL)
    {
        session.queue(statement)
        markDirty(log, range)
        dropCachedHeads(of: log)
    }

    /// Deletes the revoked end of a log, including its commits (table `batch`).
    private func truncate(_ log: LogName, from first: UInt64) throws {
        flush()
        session.queue("DELETE FROM holdfast.hole WHERE \(within(log, first...UInt64.max))")
        session.queue(
            "DELETE FROM holdfast.batch WHERE \(session.within(log)) AND first >= \(first)")
        recordsRevoked += try remove(where: within(log, first...UInt64.max))
        dropCachedHeads(of: log)
    }

    private func removeLog(_ log: LogName) {
        buffer.heads[log] = nil
        session.overlay?.removeEntry(of: log)
        session.queue("DELETE FROM holdfast.log WHERE \(session.within(log))")
        ForkTables(session: session).removeEvidence(of: log)
        markDirty(log, 1...1)
        dropCachedHeads(of: log)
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

    private func beginFeedEpoch(_ epochID: [UInt8], _ keepsEarlier: Bool) {
        if !keepsEarlier {
            session.queue("DELETE FROM holdfast.epoch WHERE store = \(session.store)")
        }
        FeedQueries(session: session).beginEpoch(epochID, at: state.feedEnd)
        setColumn("epoch = \(epochID)")
    }
}
