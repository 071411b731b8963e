// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshSQL
internal import MeshStore
internal import MeshTrust

/// Stores what remains of a fork, in which an author signed two commits for one sequence number:
/// the signed headers that prove it (the *evidence*), and the commit that lost.
extension SQLiteChanges {
    /// Adds headers to a log's evidence. Only the first conflicting pair and the header with the
    /// highest sequence number are kept.
    func addEvidence(_ log: LogName, _ headers: [SignedHeader], db: Database) throws {
        let key = try caches.makeKey(db, log)
        for entry in headers {
            try db.run(
                """
                INSERT OR IGNORE INTO evidence(scope, author, first, header, signature)
                VALUES(?, ?, ?, ?, ?)
                """, .int(key.scope), .int(key.author), .sequence(entry.header.first),
                .bytes(entry.header.encoded), .bytes(entry.signature.bytes))
        }
        let all = try db.rows(
            "SELECT id, header FROM evidence WHERE scope = ? AND author = ?", list: key.values
        ) { (number: $0["id"].int, header: try? CommitHeader(decoding: $0["header"].bytes)) }
        let retained = RecordTransaction.evidenceToRetain(
            all.compactMap(\.header), in: trust.root.meshID)
        for entry in all where entry.header.map({ !retained.contains($0) }) ?? true {
            try db.run("DELETE FROM evidence WHERE id = ?", .int(entry.number))
        }
        caches.logsByNode.invalidate(log)
    }

    func removeEvidence(_ log: LogName, _ db: Database) throws {
        guard let key = try caches.key(db, log) else { return }
        try db.run("DELETE FROM evidence WHERE scope = ? AND author = ?", list: key.values)
        caches.logsByNode.invalidate(log)
    }
}

/// A row of the table `loser`.
enum StoredLosingCommit {
    /// Stores a commit that lost a fork, so that the commit's author can fetch the records and
    /// write them again. On the author's own server, `message` is nil. The row then only notes that
    /// the records have been written again.
    ///
    /// - Returns: how many older commits were dropped to make room.
    static func add(
        _ hash: Digest, of node: NodeID, message: CommitsMessage?, cipher: RowCipher, db: Database
    ) throws -> Int {
        let existing = try read(hash, cipher, db: db)
        if existing.isKnown, message == nil { return 0 }
        let merged = message.map { existing.message?.merging($0) ?? $0 }
        try db.run(
            "INSERT OR REPLACE INTO loser(name, node, bytes) VALUES(?, ?, ?)", .fixed(hash),
            .fixed(node), merged.map { .bytes(cipher.encrypted($0.encoded)) } ?? .null)
        let limit = message == nil ? RuleLimits.rescuedHashesMax : RuleLimits.losingCommitsMax
        try db.run(
            """
            DELETE FROM loser WHERE node = ?1 AND number <=
            (SELECT number FROM loser WHERE node = ?1 ORDER BY number DESC LIMIT 1 OFFSET ?2)
            """, .fixed(node), .int(Int64(limit)))
        return message == nil ? 0 : db.changesCount
    }

    /// Returns whether the row exists, and its commit if that is stored and intact.
    static func read(
        _ hash: Digest, _ cipher: RowCipher, db: Database
    ) throws -> (isKnown: Bool, message: CommitsMessage?) {
        let row = try db.first("SELECT bytes FROM loser WHERE name = ?", .fixed(hash)) { row in
            row.only.isNull ? nil : row.only.bytes
        }
        guard let row else { return (false, nil) }
        return (true, row.flatMap { try? CommitsMessage(decoding: cipher.decrypted($0)) })
    }
}
