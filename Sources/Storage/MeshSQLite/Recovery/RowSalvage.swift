// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshSQL
internal import MeshTrust

/// Copies the verifiable rows of a corrupt database into an empty one.
///
/// Rows are recognised by their column types and checksums, so neither the file header nor any
/// B-tree needs to be intact. Indexes, digests and feed state are derived and are not copied.
struct RowSalvage {
    private let db: Database
    private let root: RootDocument
    private let cipher: RowCipher
    /// Records with corrupt content but an intact hash. Such a row is still copied. The hash is
    /// needed to verify the other records of the same commit against the commit's Merkle root.
    private(set) var corruptRecords: [LogKey: Set<UInt64>] = [:]
    /// True if the write-ahead log was corrupt and older versions of its pages were copied too.
    private(set) var usedOlderPages = false
    /// Only their B-tree tells the rows of the table `damage` from those of others.
    private var damageRoot: Int?

    init(from image: DatabaseImage, into db: Database, root: RootDocument, cipher: RowCipher) throws
    {
        (self.db, self.root, self.cipher) = (db, root, cipher)
        // The first copy of a row wins, so the most reliable pages go first.
        var corrupt: [Int] = []
        for number in image.pageNumbers where try !image.isUnused(number) {
            let page = try image.correctedPage(number)
            if page.isIntact { try copyRows(in: page, of: image) } else { corrupt.append(number) }
        }
        for number in image.pageNumbers {
            guard let page = try image.fallback(for: number) else { continue }
            usedOlderPages = true
            try copyRows(in: page, of: image)
        }
        for number in corrupt { try copyRows(in: image.correctedPage(number), of: image) }
    }

    /// Copies the holes that earlier corruption has left, which no commit lists any more. Call this
    /// once the logs have their heads.
    func copyHoles(from image: DatabaseImage) throws {
        guard let damageRoot else { return }
        try RawRow.scan(tree: damageRoot, in: image) { row in
            guard row.columnTypes == "iii" else { return }
            try db.run(
                """
                INSERT OR IGNORE INTO damage SELECT ?1, ?2, ?3 FROM log
                WHERE scope = ?1 AND author = ?2 AND frontier >= ?3 AND NOT EXISTS (
                SELECT 1 FROM record WHERE scope = ?1 AND author = ?2 AND sequence = ?3)
                """, list: row.values)
        }
    }

    private mutating func copyRows(in page: DatabaseImage.Page, of image: DatabaseImage) throws {
        try RawRow.scan(page, in: image) { try copy($0) }
    }

    private mutating func copy(_ row: RawRow) throws {
        // The column types identify a table of `Schema`.
        switch row.columnTypes {
        case "riiitbbinnnni", "riiitbbiiiiii": try copyRecord(row)
        case "iiiibbbbi": try copyCommit(row)
        case "iiibbbi": try copyLogHead(row)
        case "bbb" where Blake2b.hash(row.bytes("bytes")).array == row.bytes("hash"):
            try copyCertificate(row)
        case "bb" where Blake2b.hash(row.bytes("bytes")).array == row.bytes("hash"):
            try insert(row.values, into: "revocation")
        case "rti" where Checksums.name(row.int("id"), row.bytes("name")) == row.bits("checksum"):
            try insert(row.values, into: "scope")
        case "rbii":
            let author = NodeID(row.bytes("node")).map {
                Author(node: $0, generation: WriterGeneration(row.bits("generation")))
            }
            if let author, SQLiteCaches.checksum(row.int("id"), author) == row.bits("checksum") {
                try insert(row.values, into: "author")
            }
        case RawRow.schemaTypes where row.isIntact && row.bytes("name") == Array("damage".utf8):
            damageRoot = Int(row.int("root_page"))
        case "tb": try insert(row.values, into: "meta")  // `Meta` verifies each value as it reads.
        default:
            if row.isIntact, let table = Self.tablesVerifiedByPage[row.columnTypes] {
                try insert(row.values, into: table)
            }
        }
    }

    /// Tables without row checksums: logs' first headers, proofs of forks, commits that lost a
    /// fork, and responses for retries.
    private static let tablesVerifiedByPage = [
        "iibb": "beginning", "riiibb": "evidence",
        "rbbb": "loser", "rbbn": "loser", "rtbb": "idempotency",
    ]

    /// Takes the `node` column from the certificate itself, because the hash does not cover it.
    private func copyCertificate(_ row: RawRow) throws {
        var repaired: RawRow = row
        // A certificate that this root document does not accept keeps its stored column.
        let certificate: Certificate? = try? Certificate(
            decoding: row.bytes("bytes"), root: root, waiving: [.trustedKey, .approval])
        if let certificate { repaired["node"] = .fixed(certificate.node) }
        try insert(repaired.values, into: "certificate")
    }

    private mutating func copyRecord(_ row: RawRow) throws {
        let bytes = cipher.decrypted(row.bytes("bytes"))
        let computedHash = Record.id(of: bytes, in: root.meshID)
        let log = LogKey(scope: row.int("scope"), author: row.int("author"))
        func matchesChecksum(_ hash: Digest) -> Bool {
            var metadata = RowMetadata(
                log: log, sequence: row.bits("sequence"), id: hash,
                merge: UInt8(truncatingIfNeeded: row.int("merge")), superseded: nil)
            if case .int = row["superseded_at"] {
                let successor = LogKey(scope: log.scope, author: row.int("by_author"))
                metadata.superseded = (
                    row.bits("superseded_at"), UndoBucket(number: row.int("undo_bucket")),
                    successor, row.bits("by_sequence")
                )
            }
            return metadata.checksum == row.bits("checksum")
        }
        var repaired: RawRow = row
        let record = matchesChecksum(computedHash) ? try? Record(decoding: bytes) : nil
        if let record {
            repaired["key"] = .text(record.key.utf8)
            repaired["id"] = .fixed(computedHash)
        } else if !matchesChecksum(Digest(row.bytes("id")) ?? .zero) {
            return
        }
        // Only the page checksum covers the feed position. NULL assigns the next free one.
        if !row.isIntact { repaired["position"] = .null }
        try insert(repaired.values, into: "record")
        if record == nil, db.changesCount > 0 {
            corruptRecords[log, default: []].insert(row.bits("sequence"))
        }
    }

    private func copyCommit(_ row: RawRow) throws {
        let key = LogKey(scope: row.int("scope"), author: row.int("author"))
        let checksum = Checksums.commit(
            key, row.bits("first"), last: row.bits("last"), header: row.bytes("header"),
            signature: row.bytes("signature"), proof: row.bytes("proof"),
            parity: row.bytes("parity"))
        guard checksum == row.bits("checksum"),
            let header = try? CommitHeader(decoding: row.bytes("header"))
        else { return }
        try insert(row.values, into: "batch")
        try restoreScopeAndAuthor(of: key, from: header)
        // A log's first header and its signature are stored twice.
        if header.first == 1 {
            try insert(
                [row["scope"], row["author"], row["header"], row["signature"]], into: "beginning")
        }
    }

    private func copyLogHead(_ row: RawRow) throws {
        let key = LogKey(scope: row.int("scope"), author: row.int("author"))
        let checksum = Checksums.log(
            key, row.bits("frontier"), header: row.bytes("header"),
            signature: row.bytes("signature"), head: Digest(row.bytes("head")) ?? .zero)
        guard checksum == row.bits("checksum"),
            let header = try? CommitHeader(decoding: row.bytes("header"))
        else { return }
        // Of several heads of one log, keep the one with the highest sequence number (`frontier`).
        try db.run(
            "DELETE FROM log WHERE scope = ? AND author = ? AND frontier < ?", row["scope"],
            row["author"], row["frontier"])
        try insert(row.values, into: "log")
        try restoreScopeAndAuthor(of: key, from: header)
    }

    private func restoreScopeAndAuthor(of key: LogKey, from header: CommitHeader) throws {
        let (name, author) = (Array(header.scope.description.utf8), header.author)
        try insert(
            [.int(key.scope), .text(name), .bits(Checksums.name(key.scope, name))], into: "scope")
        try insert(
            [
                .int(key.author), .fixed(author.node), .bits(author.generation.value),
                .bits(SQLiteCaches.checksum(key.author, author)),
            ], into: "author")
    }

    private func insert(_ values: [SQLValue], into table: String) throws {
        let placeholders = "?" + String(repeating: ",?", count: values.count - 1)
        try db.run("INSERT OR IGNORE INTO \(table) VALUES(\(placeholders))", list: values)
    }
}
