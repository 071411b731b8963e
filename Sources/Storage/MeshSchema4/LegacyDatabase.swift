// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshSQL
internal import MeshStore
internal import MeshTrust

/// Reads a schema 4 database for migration. The migration signs records with new keys, so their
/// original signatures are verified first. The table `batch` holds commits.
struct LegacyDatabase {
    /// The primary key of a commit's row.
    struct CommitKey {
        let scope: Int64
        let author: Int64
        let first: Int64

        fileprivate var values: [SQLValue] { [.int(scope), .int(author), .int(first)] }
    }

    private let pool: DatabasePool
    private let root: RootDocument

    init(path: String, root: RootDocument) throws {
        self.root = root
        do {
            pool = try DatabasePool(path: path)
        } catch let error as SQLError where error.primaryCode == SQLITE_CORRUPT {
            throw StoreError.unusable(
                """
                \(path) is corrupt (\(error.message)). Starting release 2662e05 on schema 4 data \
                causes this. Restore a backup, or move mesh.sqlite* away and let converted peers refill this server
                """)
        }
    }

    /// Merges the write-ahead log into the main file, which is then complete by itself.
    func close() throws {
        try pool.withWriter { try $0.checkpoint(.truncate) }
        pool.close()
    }

    private func rows<T>(
        _ sql: String, _ arguments: [SQLValue] = [], map: (SQLRow) throws -> T?
    ) throws -> [T] {
        try pool.withReader { try $0.rows(sql, list: arguments, map: map) }.compactMap { $0 }
    }

    func version() throws -> Int64 { try rows("PRAGMA user_version") { $0.only.int }.first ?? 0 }

    func owner() throws -> NodeID? {
        try rows("SELECT value FROM meta WHERE name = 'node'") { NodeID($0.only.bytes) }.first
    }

    /// The certificates that verify. Records of any other author are reported as invalid.
    func certificates() throws -> [Certificate] {
        try rows("SELECT bytes FROM certificate") {
            try? Certificate(decoding: $0.only.bytes, root: root)
        }
    }

    func revocations() throws -> [[UInt8]] {
        try rows("SELECT bytes FROM revocation") { $0.only.bytes }
    }

    /// Each token by name; nil if it is corrupt or exceeds the current limits.
    func tokens() throws -> [(name: String, token: AppToken?)] {
        try rows("SELECT name, hash, allow FROM token") { row -> (name: String, token: AppToken?) in
            let (name, words) = (row["name"].text, row["allow"].text.split(separator: " "))
            let grants = words.compactMap { AppGrant($0) }
            guard Name.isValid(name), let hash = Digest(row["hash"].bytes),
                grants.count == words.count, grants.count <= AppToken.grantsMax
            else { return (name, nil) }
            return (name, AppToken(name: name, hash: hash, expires: 0, grants: grants))
        }
    }

    /// The rows of `address` or `departure`, whose encodings have not changed.
    func hints(from table: String) throws -> [(node: [UInt8], value: [UInt8])] {
        try rows("SELECT * FROM \(table)") { (node: $0[0].bytes, value: $0[1].bytes) }
    }

    /// The number of live records by scope name, whether or not they verify.
    func recordCounts() throws -> [(name: String, records: Int)] {
        try rows(
            "SELECT name, count(*) AS count FROM record LEFT JOIN scope ON scope.id = scope GROUP BY name"
        ) { (name: $0["name"].text, records: Int(clamping: $0["count"].int)) }
    }

    /// The last known position of each log, including logs without live records.
    func logEnds(in scope: Scope) throws -> [Dot] {
        let sql = "SELECT header, signature FROM log JOIN scope ON id = scope WHERE name = ?"
        return try rows(sql, [.text(scope.description)]) { row in
            header(row, in: scope).map { dot(at: $0.count - 1, of: $0) }
        }
    }

    /// The commits of a scope, ordered by author and sequence number.
    func commits(in scope: Scope) throws -> [CommitKey] {
        let sql = """
            SELECT scope, author, first FROM batch JOIN scope ON id = scope WHERE name = ?
            ORDER BY author, first
            """
        return try rows(sql, [.text(scope.description)]) {
            CommitKey(scope: $0["scope"].int, author: $0["author"].int, first: $0["first"].int)
        }
    }

    /// The live records of a commit that match its signature and Merkle proof.
    func records(of commit: CommitKey, in scope: Scope) throws -> [LegacyRecord] {
        let stored = try rows(
            "SELECT header, signature, proof FROM batch WHERE scope = ? AND author = ? AND first = ?",
            commit.values
        ) { row in header(row, in: scope).map { ($0, row["proof"].bytes) } }
        guard let (header, encodedProof) = stored.first else { return [] }
        let live = try rows(
            """
            SELECT id, bytes FROM record WHERE scope = ?1 AND author = ?2
                AND sequence >= ?3 AND sequence < ?3 + ?4 ORDER BY sequence
            """, commit.values + [.int(Int64(header.count))]
        ) { (id: Digest($0["id"].bytes) ?? Digest.zero, bytes: $0["bytes"].bytes) }
        var reader = WireReader(encodedProof)
        guard let proof = try? CommitProof(from: &reader, count: header.count),
            proof.root(present: live.map(\.id)) == header.root
        else { return [] }
        return zip(proof.presentOffsets, live).compactMap { offset, row in
            guard MeshReplication.Record.id(of: row.bytes, in: root.meshID) == row.id else {
                return nil
            }
            return try? LegacyRecord(decoding: row.bytes, at: dot(at: offset, of: header))
        }
    }

    private func header(_ row: SQLRow, in scope: Scope) -> LegacyHeader? {
        guard let header = try? LegacyHeader(decoding: row["header"].bytes),
            header.log.scope == scope, let signature = Signature(row["signature"].bytes),
            VerifyingKey(header.log.author.node)
                .verify(signature, of: row["header"].bytes, for: .commit, in: root.meshID)
        else { return nil }
        return header
    }

    private func dot(at offset: Int, of header: LegacyHeader) -> Dot {
        // Bounded: a decoded sequence is at most 2^62, so the sum cannot overflow.
        Dot(author: header.log.author, sequence: header.first + UInt64(offset))
    }
}
