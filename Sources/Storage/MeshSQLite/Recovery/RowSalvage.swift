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

    private mutating func copyRows(in page: DatabaseImage.Page, of image: DatabaseImage) throws {
        try RawRow.scan(page, in: image) { try copy($0) }
    }

    private mutating func copy(_ row: RawRow) throws {
        // The column types identify a table of `Schema`, with one letter each for rowid, integer,
        // text, blob and null. For example, "rti" is `scope(id, name, sum)`.
        switch row.columnTypes {
        case "riiitbbinnnni", "riiitbbiiiiii": try copyRecord(row)
        case "iiiibbbbi": try copyCommit(row)
        case "iiibbbi": try copyLogHead(row)
        case "bbb" where Blake2b.hash(row.bytes(2)).array == row.bytes(1):
            try copyCertificate(row)
        case "bb" where Blake2b.hash(row.bytes(1)).array == row.bytes(0):
            try insert(row.values, into: "revocation")
        case "rti" where Checksums.name(row.int(0), row.bytes(1)) == row.bits(2):
            try insert(row.values, into: "scope")
        case "rbii":
            let author = NodeID(row.bytes(1)).map {
                Author(node: $0, generation: WriterGeneration(row.bits(2)))
            }
            if let author, SQLiteCaches.checksum(row.int(0), author) == row.bits(3) {
                try insert(row.values, into: "author")
            }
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
        var values: [SQLValue] = row.values
        // A certificate that this root document does not accept keeps its stored column.
        let certificate: Certificate? = try? Certificate(
            decoding: row.bytes(2), root: root, waiving: [.trustedKey, .approval])
        if let certificate { values[0] = .fixed(certificate.node) }
        try insert(values, into: "certificate")
    }

    /// Columns: 0 feed position, 1 and 2 log, 3 sequence number, 4 key, 5 hash, 6 record, 7 merge
    /// kind, 8 to 11 how it was superseded (NULL if live), 12 checksum.
    private mutating func copyRecord(_ row: RawRow) throws {
        let bytes = cipher.decrypted(row.bytes(6))
        let computedHash = Record.id(of: bytes, in: root.meshID)
        let log = LogKey(scope: row.int(1), author: row.int(2))
        func matchesChecksum(_ hash: Digest) -> Bool {
            var metadata = RowMetadata(
                log: log, sequence: row.bits(3), id: hash,
                merge: UInt8(truncatingIfNeeded: row.int(7)), superseded: nil)
            if case .int = row.values[8] {
                let successor = LogKey(scope: log.scope, author: row.int(10))
                metadata.superseded = (
                    row.bits(8), UndoBucket(number: row.int(9)), successor, row.bits(11)
                )
            }
            return metadata.checksum == row.bits(12)
        }
        var values = row.values
        let record = matchesChecksum(computedHash) ? try? Record(decoding: bytes) : nil
        if let record {
            (values[4], values[5]) = (.text(record.key.utf8), .fixed(computedHash))
        } else if !matchesChecksum(Digest(row.bytes(5)) ?? .zero) {
            return
        }
        // Only the page checksum covers the feed position. NULL assigns the next free one.
        if !row.isIntact { values[0] = .null }
        try insert(values, into: "record")
        if record == nil, db.changesCount > 0 {
            corruptRecords[log, default: []].insert(row.bits(3))
        }
    }

    private func copyCommit(_ row: RawRow) throws {
        let key = LogKey(scope: row.int(0), author: row.int(1))
        let checksum = Checksums.commit(
            key, row.bits(2), last: row.bits(3), header: row.bytes(4), signature: row.bytes(5),
            proof: row.bytes(6), parity: row.bytes(7))
        guard checksum == row.bits(8), let header = try? CommitHeader(decoding: row.bytes(4)) else {
            return
        }
        try insert(row.values, into: "batch")
        try restoreScopeAndAuthor(of: key, from: header)
        // A log's first header and its signature are stored twice.
        if header.first == 1 { try insert([0, 1, 4, 5].map { row.values[$0] }, into: "beginning") }
    }

    private func copyLogHead(_ row: RawRow) throws {
        let key = LogKey(scope: row.int(0), author: row.int(1))
        let checksum = Checksums.log(
            key, row.bits(2), header: row.bytes(3), signature: row.bytes(4),
            head: Digest(row.bytes(5)) ?? .zero)
        guard checksum == row.bits(6), let header = try? CommitHeader(decoding: row.bytes(3)) else {
            return
        }
        // Of several heads of one log, keep the one with the highest sequence number (`frontier`).
        try db.run(
            "DELETE FROM log WHERE scope = ? AND author = ? AND frontier < ?", row.values[0],
            row.values[1], row.values[2])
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
