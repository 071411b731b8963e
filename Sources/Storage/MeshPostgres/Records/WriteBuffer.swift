// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules

/// Buffers the frequent writes to tables other than `record`, and sends one statement per table.
///
/// Commits go to `batch`, log heads to `log`, record counts to `tally`, and removed keys to
/// `notice` with their feed position (`arrival`). During a long snapshot, updates in place are
/// slow, so `session.overlay` diverts heads and counts to separate rows.
struct WriteBuffer {
    struct RemovedKey: Hashable {
        let scope: Scope
        let key: [UInt8]
    }

    /// By their first sequence number; a nil value deletes the commit.
    var commits: [LogSlot: StoredCommit?] = [:]
    var heads: [LogName: (head: LogHead, signed: SignedHeader)] = [:]
    var feedRemovals: [RemovedKey: FeedPosition] = [:]
    var liveCountDeltas: [Scope: Int] = [:]
    var idempotencyEntries: [(name: String, answer: IdempotencyEntry)] = []

    mutating func flush(to session: Session, state: inout WriterState) {
        defer { self = WriteBuffer() }
        writeCommits(session)
        writeHeads(session, lastNumber: &state.lastLogNumber)
        ResponseTable(session: session).add(idempotencyEntries, counters: &state.responseCounters)
        session.queue(
            for: feedRemovals,
            """
            INSERT INTO holdfast.notice SELECT \(session.store), * FROM unnest(
            \(each: feedRemovals.values.map(\.column)), \(each: feedRemovals.keys.map(\.scope)),
            \(each: feedRemovals.keys.map(\.key)))
            ON CONFLICT (store, scope, key) DO UPDATE SET arrival = excluded.arrival
            """)
        writeLiveCounts(session)
    }

    private func writeLiveCounts(_ session: Session) {
        let changed = liveCountDeltas.filter { $0.value != 0 }
        if changed.isEmpty { return }
        let inputRows: SQL = "unnest(\(each: Array(changed.values)), \(each: Array(changed.keys)))"
        let inPlace: SQL = """
            INSERT INTO holdfast.tally AS t SELECT \(session.store), * FROM \(inputRows)
            ON CONFLICT (store, scope) DO UPDATE SET live = t.live + excluded.live
            """
        session.queue(session.overlay?.addToLiveCounts(inputRows) ?? inPlace)
    }

    private func writeCommits(_ session: Session) {
        // `inputTable` passes the commits' keys as a table `u`.
        let deleted = commits.filter { $0.value == nil }.map(\.key)
        session.queue(
            for: deleted,
            """
            DELETE FROM holdfast.batch b USING \(SQL.inputTable(deleted)) WHERE b.store = \(session.store)
            AND b.scope = u.scope AND b.author = u.author AND b.first = u.number
            """)
        let upserted = commits.values.compactMap(\.self).sorted {
            $0.header.first < $1.header.first
        }
        session.queue(
            for: upserted,
            """
            INSERT INTO holdfast.batch SELECT \(session.store), * FROM unnest(
            \(each: upserted.map(\.header.first)), \(each: upserted.map(\.header.last)),
            \(SQL.columns(of: upserted.map(\.header.log))), \(each: upserted.map(\.header.encoded)),
            \(each: upserted.map(\.signature.bytes)), \(each: upserted.map(\.proof.encoded)),
            \(each: upserted.map(\.parity.stored))) ON CONFLICT (store, scope, author, first)
            DO UPDATE SET last = excluded.last, header = excluded.header,
            signature = excluded.signature, proof = excluded.proof, parity = excluded.parity
            """)
    }

    /// Upserts the heads of logs. A new log gets an unused number; an existing one keeps its own.
    private func writeHeads(_ session: Session, lastNumber: inout Int) {
        if heads.isEmpty { return }
        let numbers = (0..<heads.count).map { [lastNumber] in lastNumber + 1 + $0 }
        lastNumber += heads.count
        let inputRows: SQL = """
            unnest(\(each: numbers), \(each: heads.values.map(\.head.frontier)),
            \(SQL.columns(of: Array(heads.keys))), \(each: heads.values.map(\.signed.header.encoded)),
            \(each: heads.values.map(\.signed.signature.bytes)),
            \(each: heads.values.map(\.head.id.array)))
            """
        let inPlace: SQL = """
            INSERT INTO holdfast.log SELECT \(session.store), * FROM \(inputRows)
            ON CONFLICT (store, scope, author) DO UPDATE SET frontier = excluded.frontier,
            header = excluded.header, signature = excluded.signature, head = excluded.head
            """
        session.queue(session.overlay?.setHeads(inputRows) ?? inPlace)
    }
}
