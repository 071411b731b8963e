// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules

/// Stores the remains of forks. A log forks if its author signs two commits for one sequence
/// number, as after a VM snapshot is restored. The table `evidence` holds the conflicting headers.
///
/// One of the two commits wins and stays in the log. The table `loser` keeps the losing commit, so
/// that the author can fetch the lost records and write them again. In that table, `name` is the
/// commit's hash, and `number` orders the rows of a node by age.
struct ForkTables {
    let session: Session

    func addEvidence(_ headers: [SignedHeader], of log: LogName) throws {
        var candidates =
            try LogQueries(session: session).evidence(where: session.within(log)).get()[log] ?? []
        for signed in headers where !candidates.contains(where: { $0.header == signed.header }) {
            candidates.append(signed)
        }
        let headersToKeep = RecordTransaction.evidenceToRetain(
            candidates.map(\.header), in: session.mesh)
        let retained = candidates.filter { headersToKeep.contains($0.header) }
            .sorted { $0.header.first < $1.header.first }
        removeEvidence(of: log)
        session.queue(
            for: retained,
            """
            INSERT INTO holdfast.evidence
            SELECT \(session.store), u.rank, \(log.scope), \(log.author), u.header, u.signature
            FROM unnest(\(each: retained.map(\.header.encoded)), \(each: retained.map(\.signature.bytes)))
            WITH ORDINALITY u(header, signature, rank)
            """)
    }

    func removeEvidence(of log: LogName) {
        session.queue("DELETE FROM holdfast.evidence WHERE \(session.within(log))")
    }

    /// Looks up losing commits by hash. The value is nil where only the hash is stored.
    func losingCommits(withHashes hashes: [Digest]) -> Deferred<[Digest: CommitsMessage?]> {
        session.queue(
            for: hashes,
            """
            SELECT name, bytes FROM holdfast.loser
            WHERE store = \(session.store) AND name = ANY(\(each: hashes.map(\.array)))
            """
        ).map { $0.reduce(into: [:]) { $0[$1["name"].digest] = .some(message(in: $1)) } }
    }

    func losingCommits(
        of node: NodeID, after number: UInt64, limit: Int
    ) throws -> [(number: UInt64, message: CommitsMessage?)] {
        try session.rows(
            """
            SELECT number, bytes FROM holdfast.loser WHERE store = \(session.store)
            AND node = \(node.array) AND number > \(number) AND bytes IS NOT NULL
            ORDER BY number LIMIT \(limit)
            """
        ).map { ($0["number"].unsigned, message(in: $0)) }
    }

    /// Stores a losing commit of `node`, and returns the number of older commits evicted.
    ///
    /// - Parameter message: The commit. An author passes nil to remember that a lost record has
    ///   been written again, and `hash` is then the record's hash. Such rows are small, so more are
    ///   kept.
    func addLosingCommit(_ hash: Digest, of node: NodeID, message: CommitsMessage?) throws -> Int {
        let existing = try losingCommits(withHashes: [hash]).get()[hash]
        if existing != nil, message == nil { return 0 }
        let merged = message.map { existing??.merging($0) ?? $0 }
        let ofNode: SQL = "store = \(session.store) AND node = \(node.array)"
        session.queue(
            """
            INSERT INTO holdfast.loser SELECT \(session.store), coalesce(max(number), 0) + 1,
            \(hash.array), \(node.array), \(nullable: merged.map { session.encrypted($0.encoded) })
            FROM holdfast.loser WHERE \(ofNode) ON CONFLICT (store, name)
            DO UPDATE SET number = excluded.number, node = excluded.node, bytes = excluded.bytes
            """)
        let limit = message == nil ? RuleLimits.rescuedHashesMax : RuleLimits.losingCommitsMax
        let dropped = session.queue(
            """
            DELETE FROM holdfast.loser WHERE \(ofNode) AND number <= (
                SELECT number FROM holdfast.loser WHERE \(ofNode)
                ORDER BY number DESC LIMIT 1 OFFSET \(limit)) RETURNING 1
            """)
        return message == nil ? 0 : try dropped.get().count
    }

    func removeLosingCommit(_ hash: Digest) {
        session.queue(
            "DELETE FROM holdfast.loser WHERE store = \(session.store) AND name = \(hash.array)")
    }

    private func message(in row: Row) -> CommitsMessage? {
        row["bytes"].value.flatMap { try? CommitsMessage(decoding: session.decrypted($0)) }
    }
}
