// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshRules
internal import MeshStore

/// Records the start of a new process, in the transaction that takes the lease (the right to
/// write).
struct Takeover {
    let session: Session
    let node: NodeID
    let settings: PostgresSettings
    let keyID: Digest?

    /// Creates the store if needed, and locks its row.
    ///
    /// - Parameter expected: The state in which the lease must still be; nil takes it regardless.
    func run(
        replacing expected: ObservedLease?, decideStart: (StoredStart?) -> StartDecision
    ) throws -> WriterLease {
        let store = session.store
        session.queue(
            """
            INSERT INTO holdfast.store(store, node, seal)
            VALUES(\(store), \(node.array), \(nullable: keyID?.array)) ON CONFLICT DO NOTHING
            """)
        let observed = try Standby.readLease(
            in: session.transaction, of: node, store: settings.store, isLocking: true)
        guard expected == nil || expected == observed else { throw StoreError.leaseLost }
        // The previous process may have left the newest log heads and counts in temporary rows.
        try session.transaction.overlay.merge()
        let frontiers = LogQueries(session: session).frontiers(of: node)
        let counterRows: Deferred<[Row]> = session.queue(CommitCounter.query(store: settings.store))
        // `term` counts the leases so far. A new store has no generation.
        let row = try session.rows(
            """
            SELECT seal AS key_id, term, life AS generation, incarnation, epoch,
            arrival AS feed_limit, commits FROM holdfast.store WHERE store = \(store)
            """)[0]
        guard row["key_id"].value == keyID?.array else {
            throw StoreError.unusable(
                "the records of store \(settings.store) are encrypted with a different key")
        }
        let counter = CommitCounter(try counterRows.get())
        let position = FeedPosition(
            column: CommitCounter.feedEnd(
                try counterRows.get(), term: row["term"].int, arrival: row["feed_limit"].unsigned))
        let generation = WriterGeneration(row["generation"].bits)
        let previousState = StoredStart(
            node: node, generation: generation, incarnation: Incarnation(row["incarnation"].bits),
            epoch: row["epoch"].bytes, position: position,
            recordsWritten: try frontiers.get().filter { $0.key.author.generation == generation }
                .values
                .reduce(0, &+))
        let lease = WriterLease(
            number: row["term"].unsigned + 1,
            start: decideStart(row["generation"].isNull ? nil : previousState), feedEnd: position)
        save(lease, commits: max(counter.commits, row["commits"].int))
        return lease
    }

    /// Saves the lease and the change feed's new ID (epoch).
    private func save(_ lease: WriterLease, commits: Int) {
        let (store, start) = (session.store, lease.start)
        session.queue(
            """
            UPDATE holdfast.store SET term = \(lease.number), epoch = \(start.epoch),
            arrival = \(lease.feedEnd.column), commits = \(commits),
            life = \(Int64(bitPattern: start.generation.value)),
            incarnation = \(Int64(bitPattern: start.incarnation.value)) WHERE store = \(store)
            """)
        FeedQueries(session: session).beginEpoch(start.epoch, at: lease.feedEnd)
    }
}
