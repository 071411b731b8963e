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
    struct Notice: Hashable {
        let scope: Scope
        let key: [UInt8]
    }

    /// By their first sequence number; a nil value deletes the commit.
    var commits: [LogSlot: HeldCommit?] = [:]
    var heads: [LogName: (head: LogHead, signed: SignedHeader)] = [:]
    var notices: [Notice: FeedPosition] = [:]
    var liveCounts: [Scope: Int] = [:]
    var responses: [(name: String, answer: IdempotencyEntry)] = []

    mutating func flush(to session: Session, state: inout WriterState) {
        defer { self = WriteBuffer() }
        writeCommits(session)
        writeHeads(session, lastNumber: &state.logNumber)
        ResponseTable(session: session).add(responses, counters: &state.responses)
        session.queue(
            for: notices,
            """
            INSERT INTO holdfast.notice SELECT \(session.store), * FROM unnest(
            \(each: notices.values.map(\.column)), \(each: notices.keys.map(\.scope)),
            \(each: notices.keys.map(\.key)))
            ON CONFLICT (store, scope, key) DO UPDATE SET arrival = excluded.arrival
            """)
        writeLiveCounts(session)
    }

    private func writeLiveCounts(_ session: Session) {
        let changed = liveCounts.filter { $0.value != 0 }
        if changed.isEmpty { return }
        let batch: SQL = "unnest(\(each: Array(changed.values)), \(each: Array(changed.keys)))"
        let inPlace: SQL = """
            INSERT INTO holdfast.tally AS t SELECT \(session.store), * FROM \(batch)
            ON CONFLICT (store, scope) DO UPDATE SET live = t.live + excluded.live
            """
        session.queue(session.overlay?.addToLiveCounts(batch) ?? inPlace)
    }

    private func writeCommits(_ session: Session) {
        // `inputTable` passes the commits' keys as a table `u`.
        let deleted = commits.filter { $0.value == nil }.map(\.key)
        session.queue(
            for: deleted,
            """
            DELETE FROM holdfast.batch b USING \(SQL.batch(deleted)) WHERE b.store = \(session.store)
            AND b.scope = u.scope AND b.author = u.author AND b.first = u.number
            """)
        let all = commits.values.compactMap(\.self).sorted { $0.header.first < $1.header.first }
        session.queue(
            for: all,
            """
            INSERT INTO holdfast.batch SELECT \(session.store), * FROM unnest(
            \(each: all.map(\.header.first)), \(each: all.map(\.header.last)),
            \(SQL.columns(of: all.map(\.header.log))), \(each: all.map(\.header.encoded)),
            \(each: all.map(\.signature.bytes)), \(each: all.map(\.proof.encoded)),
            \(each: all.map(\.parity.stored))) ON CONFLICT (store, scope, author, first)
            DO UPDATE SET last = excluded.last, header = excluded.header,
            signature = excluded.signature, proof = excluded.proof, parity = excluded.parity
            """)
    }

    /// Upserts the heads of logs. A new log gets an unused number; an existing one keeps its own.
    private func writeHeads(_ session: Session, lastNumber: inout Int) {
        if heads.isEmpty { return }
        let numbers = (0..<heads.count).map { [lastNumber] in lastNumber + 1 + $0 }
        lastNumber += heads.count
        let batch: SQL = """
            unnest(\(each: numbers), \(each: heads.values.map(\.head.frontier)),
            \(SQL.columns(of: Array(heads.keys))), \(each: heads.values.map(\.signed.header.encoded)),
            \(each: heads.values.map(\.signed.signature.bytes)),
            \(each: heads.values.map(\.head.id.array)))
            """
        let inPlace: SQL = """
            INSERT INTO holdfast.log SELECT \(session.store), * FROM \(batch)
            ON CONFLICT (store, scope, author) DO UPDATE SET frontier = excluded.frontier,
            header = excluded.header, signature = excluded.signature, head = excluded.head
            """
        session.queue(session.overlay?.setHeads(batch) ?? inPlace)
    }
}
