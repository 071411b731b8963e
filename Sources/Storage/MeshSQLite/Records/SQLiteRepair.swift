// SPDX-License-Identifier: Apache-2.0

internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshSQL

/// Writes commit rows, tracks the records to refetch from peers, and rebuilds data that can be
/// derived from other rows: Merkle trees, and a log's first and last commit. Corrupt SQLite pages
/// are handled by `DatabaseRebuild` instead.
///
/// The table `damage` lists the records to refetch. Each is either missing, or *unsigned*: the
/// record exists, but its signed commit or its Merkle proof is lost.
///
/// The table `batch` holds commits, `beginning` a copy of each log's first header, `node` the
/// Merkle tree nodes, and `dirty` the leaves to rehash. A record is live if `gone` is NULL.
enum SQLiteRepair {
    /// Discards every Merkle tree, so that it is recomputed from the records on its next use.
    static func resetDigests(_ db: Database) throws {
        try db.run("DELETE FROM node")
        try db.run(
            """
            INSERT OR IGNORE INTO dirty SELECT DISTINCT scope, author, (sequence - 1) / ?
            FROM record WHERE sequence > 0
            """, .sequence(DigestTree.leafSpan))
        try db.run("INSERT OR IGNORE INTO dirty SELECT scope, author, 0 FROM log")
    }

    /// Writes the row of a commit, and a second copy of the header if it is its log's first.
    static func write(
        _ header: CommitHeader, _ signature: Signature, proof: CommitProof,
        parity: LeafParity, of key: LogKey, db: Database
    ) throws {
        let (bytes, proof, parity) = (header.encoded, proof.encoded, parity.stored)
        let checksum = Checksums.commit(
            key, header.first, last: header.last, header: bytes, signature: signature.bytes,
            proof: proof, parity: parity)
        try db.run(
            "INSERT OR REPLACE INTO batch VALUES(?, ?, ?, ?, ?, ?, ?, ?, ?)", .int(key.scope),
            .int(key.author), .sequence(header.first), .sequence(header.last), .bytes(bytes),
            .bytes(signature.bytes), .bytes(proof), .bytes(parity), .bits(checksum))
        guard header.first == 1 else { return }
        try db.run(
            "INSERT OR REPLACE INTO beginning VALUES(?, ?, ?, ?)", .int(key.scope),
            .int(key.author), .bytes(bytes), .bytes(signature.bytes))
    }

    /// Rewrites a lost commit. Unless its records match its Merkle root, a peer must resend them.
    static func restore(_ lost: SQLiteInspection.LostCommit, _ db: Database) throws {
        let (key, header) = (lost.key, lost.header)
        try write(header, lost.signature, proof: lost.proof, parity: lost.parity, of: key, db: db)
        if lost.proof.isEmpty {
            try markUnsigned(key, header.range, db: db)
        } else {
            try markRepaired(key, header.range, db: db)
        }
        for leaf in DigestTree.leaf(of: header.first)...DigestTree.leaf(of: header.last) {
            try db.run(
                "INSERT OR IGNORE INTO dirty VALUES(?, ?, ?)", .int(key.scope), .int(key.author),
                .sequence(leaf))
        }
    }

    /// Excludes the live records in a range from the digests, so that a peer resends their commit.
    static func markUnsigned(_ log: LogKey, _ range: ClosedRange<UInt64>, db: Database) throws {
        try db.run(
            """
            INSERT OR IGNORE INTO damage SELECT scope, author, sequence FROM record
            WHERE scope = ? AND author = ? AND sequence BETWEEN ? AND ? AND gone IS NULL
            """, list: log.values(in: range))
    }

    /// Removes a range from `damage`, both its missing and its unsigned records.
    static func markRepaired(_ log: LogKey, _ range: ClosedRange<UInt64>, db: Database) throws {
        try db.run(
            "DELETE FROM damage WHERE scope = ? AND author = ? AND sequence BETWEEN ? AND ?",
            list: log.values(in: range))
    }
}
