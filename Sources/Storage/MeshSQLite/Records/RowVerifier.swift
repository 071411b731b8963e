// SPDX-License-Identifier: Apache-2.0

internal import MeshBasics
internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshSQL
internal import MeshStore
internal import MeshTrust

/// Decodes the record, commit and log rows of one snapshot, and collects those that are corrupt.
///
/// A record's row has two checks. Its hash (`id`) covers the record's bytes, and its checksum
/// (`sum`) covers the hash and the metadata. Comparing both shows which part is corrupt.
final class RowVerifier {
    private(set) var corruptItems: Set<CorruptItem> = []
    private(set) var recordsRead: Int = 0
    /// The first record that its commit lists, but that is neither found nor known to be lost.
    private(set) var firstMissingFromIndex: (log: LogKey, sequence: UInt64)?
    private let db: Database
    private let caches: SQLiteCaches
    private let trust: TrustDirectory
    private let cipher: RowCipher
    private let mesh: MeshID

    init(_ db: Database, caches: SQLiteCaches, trust: TrustDirectory, cipher: RowCipher) {
        self.db = db
        self.caches = caches
        self.trust = trust
        self.cipher = cipher
        mesh = trust.root.meshID
    }

    func report(_ item: CorruptItem) { corruptItems.insert(item) }

    // MARK: Records

    /// The columns from `superseded_at` to `by_sequence` are NULL while the record is live.
    static let recordColumns = """
        arrival AS position, scope, author, sequence, key, id, bytes, merge, gone AS superseded_at,
        undo AS undo_bucket, by_author, by_sequence, sum AS checksum
        """

    struct RecordRow {
        let feedPosition: UInt64
        let log: LogName
        let version: RecordVersion
        let bytes: [UInt8]
        let supersededAt: UInt64?

        var isLive: Bool { supersededAt == nil }
    }

    /// Verifies a row's checksum, hash and key. A corrupt row is reported as `.record` if its log
    /// and sequence number can be trusted, and otherwise as `.row`.
    ///
    /// If only the checksum or the stored hash is corrupt, the record is still returned. Otherwise
    /// a client would see no value and might write the key. That write would replace the intact
    /// record on every server.
    func verified(_ row: SQLRow) throws -> VerifiedRow? {
        let feedPosition = row["position"].sequence
        let bytes = cipher.decrypted(row["bytes"].bytes)
        recordsRead += ReadMeter.weight(ofBytes: bytes.count)
        let computedHash = Record.id(of: bytes, in: mesh)
        let metadata = Self.metadata(row, id: row["id"].digest)
        let matchesChecksum = metadata.checksum == row["checksum"].bits
        // If the checksum fits the computed hash, only the stored hash is corrupt.
        let isMetadataTrusted =
            matchesChecksum || Self.metadata(row, id: computedHash).checksum == row["checksum"].bits
        guard try isMetadataTrusted || isConfirmedByCommit(computedHash, metadata),
            let log = try caches.logName(db, metadata.log),
            let merge = try isMetadataTrusted
                ? MergeKind(rawValue: metadata.merge) : mergeKindFromPolicy(at: metadata)
        else {
            report(.row(feedPosition))
            return nil
        }
        if !matchesChecksum { report(.record(log, metadata.sequence)) }
        let areBytesCorrupt = matchesChecksum && computedHash != metadata.id
        guard !areBytesCorrupt, let record = EncodedRecord(bytes), row["key"].isText,
            record.hasKey(row["key"].buffer)
        else {
            report(.record(log, metadata.sequence))
            return nil
        }
        return VerifiedRow(
            record, id: computedHash, dot: Dot(author: log.author, sequence: metadata.sequence),
            merge: merge, position: FeedPosition(column: feedPosition))
    }

    /// Verifies a row, and decodes its record.
    func record(_ row: SQLRow) throws -> RecordRow? {
        guard let verified: VerifiedRow = try verified(row),
            let log = try caches.logName(db, row.logKey)
        else { return nil }
        guard let version: RecordVersion = try? verified.decoded() else {
            report(.record(log, verified.dot.sequence))
            return nil
        }
        return RecordRow(
            feedPosition: verified.position.column, log: log, version: version,
            bytes: verified.record.bytes,
            supersededAt: row["superseded_at"].isNull ? nil : row["superseded_at"].sequence)
    }

    func records(_ clauses: String, _ values: SQLValue...) throws -> [RecordRow] {
        let sql: String = "SELECT \(Self.recordColumns) FROM record \(clauses)"
        return try db.rows(sql, list: values) { try record($0) }.compactMap(\.self)
    }

    func records(of log: LogName, in range: ClosedRange<UInt64>) throws -> [RecordRow] {
        guard let logKey = try caches.key(db, log) else { return [] }
        // A corrupt index may lead to rows outside the range.
        return try records(
            "WHERE scope = ? AND author = ? AND sequence BETWEEN ? AND ? ORDER BY sequence",
            .int(logKey.scope), .int(logKey.author), .sequence(range.lowerBound),
            .sequence(range.upperBound)
        ).filter { $0.log == log && range.contains($0.version.dot.sequence) }
    }

    /// The columns that a row's checksum covers, with `id` as the record's hash.
    static func metadata(_ row: SQLRow, id: Digest) -> RowMetadata {
        let log = row.logKey
        var metadata = RowMetadata(
            log: log, sequence: row["sequence"].sequence, id: id,
            merge: UInt8(truncatingIfNeeded: row["merge"].int), superseded: nil)
        if !row["superseded_at"].isNull {
            metadata.superseded = (
                row["superseded_at"].sequence, UndoBucket(number: row["undo_bucket"].int),
                LogKey(scope: log.scope, author: row["by_author"].int), row["by_sequence"].sequence
            )
        }
        return metadata
    }

    /// Whether the commit's Merkle root confirms a record whose row has a wrong checksum.
    private func isConfirmedByCommit(_ computedHash: Digest, _ metadata: RowMetadata) throws -> Bool
    {
        guard let log = try caches.logName(db, metadata.log),
            (1...Dot.sequenceMax).contains(metadata.sequence)
        else { return false }
        let range = metadata.sequence...metadata.sequence
        guard let commit = try commits(of: log, metadata.log, overlapping: range).first else {
            return false
        }
        let (first, rows) = (commit.header.first, try withRows(commit, metadata.log).rows)
        let ids = commit.proof.presentOffsets.compactMap { rows[first + UInt64($0)]?.id }
        return rows[metadata.sequence]?.id == computedHash && ids.count == commit.proof.presentCount
            && commit.proof.root(present: ids) == commit.header.root
    }

    /// Looks up the merge kind of a corrupt row in the namespace policy that the commit names.
    ///
    /// A record's hash does not cover the column `merge`, so the column cannot be verified. The
    /// column is used only if the commit or the policy is unreadable too.
    func mergeKindFromPolicy(at metadata: RowMetadata) throws -> MergeKind? {
        let stored = MergeKind(rawValue: metadata.merge)
        guard let log = try caches.logName(db, metadata.log) else { return stored }
        let scope: Scope = log.scope
        guard let policyKey = SystemNamespaces.policyKey(of: scope.namespace) else {
            return SystemNamespaces.policy(of: scope.namespace)?.merge
        }
        let policyID = try commit(of: log, containing: metadata.sequence)?.header.policy
        guard let policies = try caches.scopeID(db, policyKey.scope) else { return stored }
        // `versions(of:)` may be running the same query. Word the SQL differently to get a separate
        // prepared statement.
        let documents = try records(
            "WHERE gone IS NULL AND key = ? AND scope = ?", .text(policyKey.key.utf8),
            .int(policies)
        ).map(\.version.record.body)
        return PolicyDocument.ordered(documents, root: trust.root).map(\.policy)
            .first { $0.id(for: scope.namespace, in: mesh) == policyID }?.merge ?? stored
    }

    // MARK: Commits

    /// Columns of the commit table, `batch`. `parity` can restore the lost hash of a record.
    static let commitColumns = "first, last, header, signature, proof, parity, sum AS checksum"

    func commit(_ row: SQLRow, of log: LogName, _ logKey: LogKey) -> StoredCommit? {
        let (first, last) = (row["first"].sequence, row["last"].sequence)
        let header = row["header"].bytes
        let signature = row["signature"].bytes
        let proof = row["proof"].bytes
        let parity = row["parity"].bytes
        var reader = WireReader(proof)
        guard
            Checksums.commit(
                logKey, first, last: last, header: header, signature: signature, proof: proof,
                parity: parity) == row["checksum"].bits,
            let decoded = try? CommitHeader(decoding: header), decoded.log == log,
            decoded.first == first, decoded.last == last, let signature = Signature(signature),
            let proof = try? CommitProof(from: &reader, count: decoded.count),
            let parity = LeafParity(stored: parity, count: decoded.count)
        else {
            // `last` may be corrupt too, so limit the range to a commit's 1,024 records.
            report(.commit(log, first...max(first, min(last, first &+ 1023))))
            return nil
        }
        return StoredCommit(
            header: decoded, signature: signature, proof: proof, parity: parity, rows: [:])
    }

    func commit(of log: LogName, containing sequence: UInt64) throws -> StoredCommit? {
        guard let logKey = try caches.key(db, log) else { return nil }
        return try commits(of: log, logKey, overlapping: sequence...sequence).first
    }

    func commits(
        of log: LogName, _ logKey: LogKey, overlapping range: ClosedRange<UInt64>
    ) throws -> [StoredCommit] {
        // A commit has at most 1,024 records, so nothing that begins earlier can reach the range.
        let earliest = range.lowerBound - min(range.lowerBound, UInt64(CommitHeader.recordsMax))
        var all: [StoredCommit] = []
        try db.each(
            """
            SELECT \(Self.commitColumns) FROM batch WHERE scope = ? AND author = ?
            AND first BETWEEN ? AND ? ORDER BY first DESC
            """, list: logKey.values(in: earliest...range.upperBound)
        ) { row in
            // Commits of one log do not overlap, so the scan stops at the first that ends before
            // the range. A corrupt row does not show where its commit ends.
            guard let verified = commit(row, of: log, logKey) else { return true }
            guard verified.header.last >= range.lowerBound else { return false }
            if verified.header.range.overlaps(range) { all.append(verified) }
            return true
        }
        return all.reversed()
    }

    func withRows(_ commit: StoredCommit, _ logKey: LogKey) throws -> StoredCommit {
        var rows: [UInt64: StoredCommit.Row] = [:]
        try db.each(
            """
            SELECT \(Self.recordColumns) FROM record WHERE scope = ? AND author = ?
            AND sequence BETWEEN ? AND ?
            """, list: logKey.values(in: commit.header.range)
        ) { row in
            let computedHash = Record.id(of: cipher.decrypted(row["bytes"].bytes), in: mesh)
            let metadata = Self.metadata(row, id: row["id"].digest)
            guard commit.header.range.contains(metadata.sequence) else { return true }
            // If the checksum fails, the stored hash may itself be corrupt, so a different hash
            // does not prove that the record is corrupt. Return the computed hash instead. The
            // caller can check the computed hash against the commit's Merkle root.
            let matchesChecksum = metadata.checksum == row["checksum"].bits
            rows[metadata.sequence] = StoredCommit.Row(
                id: matchesChecksum ? metadata.id : computedHash,
                isLive: metadata.superseded == nil,
                isHashTrusted: matchesChecksum,
                isIntact: !matchesChecksum || computedHash == metadata.id)
            return true
        }
        for offset in commit.proof.presentOffsets where firstMissingFromIndex == nil {
            let sequence = commit.header.sequence(at: offset)
            if rows[sequence] == nil, try !awaitsRefetch(logKey, sequence) {
                firstMissingFromIndex = (logKey, sequence)
            }
        }
        return StoredCommit(
            header: commit.header, signature: commit.signature, proof: commit.proof,
            parity: commit.parity, rows: rows)
    }

    private func awaitsRefetch(_ log: LogKey, _ sequence: UInt64) throws -> Bool {
        try db.first(
            "SELECT 1 FROM damage WHERE scope = ? AND author = ? AND sequence = ?",
            .int(log.scope), .int(log.author), .sequence(sequence)
        ) { _ in true } != nil
    }

    /// The last intact commit of a log.
    func lastCommit(of log: LogName) throws -> StoredCommit? {
        guard let logKey = try caches.key(db, log) else { return nil }
        var newest: StoredCommit?
        try db.each(
            """
            SELECT \(Self.commitColumns) FROM batch WHERE scope = ? AND author = ?
            ORDER BY first DESC
            """, list: [.int(logKey.scope), .int(logKey.author)]
        ) { row in
            newest = commit(row, of: log, logKey)
            return newest == nil
        }
        return newest
    }

    /// The next commit of a log before or after a sequence number, if it is intact.
    func nearest(to sequence: UInt64, of log: LogName, isBefore: Bool) throws -> CommitHeader? {
        guard let logKey = try caches.key(db, log) else { return nil }
        return try db.first(
            """
            SELECT \(Self.commitColumns) FROM batch WHERE scope = ? AND author = ?
            AND first \(isBefore ? "<" : ">") ? ORDER BY first \(isBefore ? "DESC" : "") LIMIT 1
            """, .int(logKey.scope), .int(logKey.author), .sequence(sequence)
        ) { commit($0, of: log, logKey)?.header }?.flatMap(\.self)
    }

    // MARK: Logs

    struct LogRow {
        let frontier: UInt64
        let header: CommitHeader
        let signature: Signature
        let head: Digest
    }

    func logRow(_ logKey: LogKey, _ log: LogName) throws -> LogRow? {
        let row = try db.first(
            """
            SELECT frontier, header, signature, head, sum AS checksum FROM log
            WHERE scope = ? AND author = ?
            """, .int(logKey.scope), .int(logKey.author)
        ) { row in
            let (frontier, head) = (row["frontier"].sequence, row["head"].digest)
            guard Checksums.isIntactHead(logKey, row),
                let decoded = try? CommitHeader(decoding: row["header"].bytes),
                let signature = Signature(row["signature"].bytes)
            else { return nil as LogRow? }
            return LogRow(frontier: frontier, header: decoded, signature: signature, head: head)
        }
        if case .some(.none) = row { report(.head(log)) }  // The row exists but is corrupt.
        return row.flatMap(\.self)
    }
}
