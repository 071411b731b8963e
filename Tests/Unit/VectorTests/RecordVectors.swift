// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshTesting

/// Generates a test vector for each decoding error of records, commit headers and commit messages.
/// `AdmissionVectors` covers the validation after decoding. In errors, a "life" is a writer
/// generation.
enum RecordVectors {
    private static let unknownExtensions = Extensions([
        .init(tag: 200, bytes: [1]), .init(tag: 201, bytes: [2]),
    ])

    /// Derives the invalid vectors from valid values.
    static func writeInvalid(_ record: Record, _ commit: Commit, _ message: CommitsMessage) throws {
        try writeRecords(record)
        try writeHeaders(commit.header)
        try writeMessages(commit, message)
    }

    /// Writes a vector that expects the error with which the decoder refuses `bytes`.
    static func writeRefused(
        _ format: String, _ fault: String, _ bytes: [UInt8], _ comment: String
    ) throws {
        let vector = Vector(
            name: "\(format)-\(fault).txt", format: format, expect: "", bytes: bytes)
        do {
            _ = try `The vectors`().reencode(vector)
            throw WireError.invalid("\(vector.name) was to be refused")
        } catch let error as WireError where "\(error)".contains("was to be refused") {
            throw error
        } catch {
            try Vector(
                name: vector.name, format: format, expect: "refused \(error)", bytes: bytes
            ).write(comment)
        }
    }

    static func replacing(
        _ bytes: [UInt8], _ old: [UInt8], _ new: [UInt8]
    ) -> [UInt8] {
        var bytes = bytes
        for start in 0...(bytes.count - old.count)
        where Array(bytes[start..<start + old.count]) == old {
            bytes.replaceSubrange(start..<start + old.count, with: new)
            return bytes
        }
        preconditionFailure("the bytes to replace were not found")
    }

    private static func changed(_ record: Record, seen: [Dot], extensions: Extensions = .none)
        -> Record
    {
        Record(
            kind: record.kind, stamp: record.stamp, key: record.key,
            context: Context(seen), contentType: record.contentType,
            body: record.body, extensions: extensions)
    }

    private static func writeRecords(_ record: Record) throws {
        let bytes = record.encoded
        try writeRefused("record", "kind", [9] + bytes.dropFirst(), "An unknown kind byte.")
        try writeRefused(
            "record", "key", replacing(bytes, Array("soup/1".utf8), Array("soup//".utf8)),
            "A key that ends with a slash.")
        try writeRefused(
            "record", "content-type",
            replacing(bytes, Array("text/plain".utf8), Array("text\u{1}plain".utf8)),
            "A media type with a control character.")
        let tombstone = Record(
            kind: .delete, stamp: record.stamp, key: record.key, context: .empty, contentType: "",
            body: [1])
        try writeRefused("record", "body-of-deletion", tombstone.encoded, "A deletion with a body.")
        let dots = [1, 2].map {
            Dot(
                author: Author(node: TestMesh.bytes(8, 8), generation: WriterGeneration($0)),
                sequence: 41)
        }
        let two = changed(record, seen: dots).encoded
        var firstEntry = WireWriter()
        firstEntry.author(dots[0].author)
        firstEntry.varint(41)
        var secondEntry = WireWriter()
        secondEntry.author(dots[1].author)
        secondEntry.varint(41)
        try writeRefused(
            "record", "context-order",
            replacing(
                two, firstEntry.bytes + secondEntry.bytes, secondEntry.bytes + firstEntry.bytes),
            "A version vector in descending order.")
        try writeRefused(
            "record", "context-twice",
            replacing(
                two, firstEntry.bytes + secondEntry.bytes, firstEntry.bytes + firstEntry.bytes),
            "A version vector with a duplicate author.")
        try writeRefused(
            "record", "context-zero", replacing(two, [41], [0]),
            "A version vector with sequence number 0.")
        // An extension starts with its tag and a 16-bit length, so `[201, 1, 0]` finds the second.
        // A record without extensions ends with their count.
        let extended = changed(record, seen: [], extensions: unknownExtensions).encoded
        try writeRefused(
            "record", "extension-order", replacing(extended, [201, 1, 0], [200, 1, 0]),
            "A duplicate extension tag; tags must strictly ascend.")
        try writeRefused(
            "record", "extensions", Array(bytes.dropLast()) + [17],
            "17 extensions; the limit is 16.")
        try `The vectors`().writeValid(
            "record", named: "extended", extended,
            "Two unknown optional extensions.")
    }

    private static func header(
        _ old: CommitHeader, first: UInt64? = nil, count: Int? = nil, previous: Digest? = nil,
        inherits: [LineageEntry] = []
    ) -> [UInt8] {
        CommitHeader(
            scope: old.scope, author: old.author, first: first ?? old.first,
            count: count ?? old.count, previous: previous ?? old.previous, root: old.root,
            policy: old.policy, inherits: inherits
        ).encoded
    }

    /// A node starts a new writer generation, with new logs, whenever it may have lost writes. Only
    /// a log's first commit may have `inherits`: the list of the ancestor generations that it
    /// continues, each with its last sequence number.
    private static func writeHeaders(_ old: CommitHeader) throws {
        let one = LineageEntry(generation: WriterGeneration(1), through: 80)
        let two = LineageEntry(generation: WriterGeneration(2), through: 5)
        try `The vectors`().writeValid(
            "commit-header", named: "first",
            header(old, first: 1, previous: .zero, inherits: [one, two]),
            "The first commit of a writer generation that continues two earlier ones.")
        let name = "commit-header"
        try writeRefused(name, "count-0", header(old, count: 0), "No records.")
        try writeRefused(
            name, "count-1025", header(old, count: 1025), "1,025 records; the limit is 1,024.")
        try writeRefused(name, "sequence-0", header(old, first: 0), "A log that begins at 0.")
        try writeRefused(
            name, "sequence-high", header(old, first: Dot.sequenceMax),
            "A commit that ends above the maximum sequence number.")
        try writeRefused(
            name, "previous-missing", header(old, previous: .zero),
            "A commit in mid-log without a previous-commit hash.")
        try writeRefused(
            name, "previous-of-first", header(old, first: 1),
            "A log's first commit with a previous-commit hash.")
        try writeRefused(
            name, "inherits-later", header(old, inherits: [one]),
            "A list of ancestor generations in a commit that is not the log's first.")
        try writeRefused(
            name, "inherits-twice",
            header(old, first: 1, previous: .zero, inherits: [one, two, one]),
            "A duplicate ancestor generation.")
        try writeSummaries(old, [two, one])
        try writeRefused(
            name, "inherits-itself",
            header(
                old, first: 1, previous: .zero,
                inherits: [LineageEntry(generation: old.author.generation, through: 1)]),
            "A writer generation listed as its own ancestor.")
        try writeRefused(
            name, "inherits-nothing",
            header(
                old, first: 1, previous: .zero,
                inherits: [LineageEntry(generation: WriterGeneration(1), through: 0)]),
            "An ancestor generation that ends at sequence number 0.")
    }

    /// A summary commit (`seal` in file names) has no records, and only preserves a list of
    /// ancestor generations (`lineage`). It has a generation number of its own, which is not a
    /// valid ancestor.
    private static func writeSummaries(_ old: CommitHeader, _ lineage: [LineageEntry]) throws {
        func summary(_ lineage: [LineageEntry]) -> CommitHeader {
            CommitHeader(
                summarising: lineage, of: old.author.node, in: old.scope, policy: old.policy)
        }
        let (name, good) = ("commit-header", summary(lineage))
        try `The vectors`().writeValid(
            name, named: "seal", good.encoded, "A summary commit of two writer generations.")
        try writeRefused(
            name, "seal-records", header(good, count: 2),
            "A summary commit with a record count of 2.")
        try writeRefused(
            name, "inherits-seal",
            summary([LineageEntry(generation: good.author.generation, through: 1)]).encoded,
            "A summary's generation listed as an ancestor.")
        try writeRefused(
            name, "inherits-65",
            summary((1...65).map { LineageEntry(generation: WriterGeneration($0), through: 1) })
                .encoded,
            "65 ancestor generations; the limit is 64.")
    }

    private static func writeMessages(_ commit: Commit, _ good: CommitsMessage) throws {
        func message(
            after: UInt64, through: UInt64, _ commits: [Commit], _ author: Author? = nil
        ) -> [UInt8] {
            CommitsMessage(
                scope: good.scope, author: author ?? good.author, after: after, through: through,
                commits: commits
            ).encoded
        }
        let name = "commits"
        try writeRefused(
            name, "end", message(after: 4, through: 9, [commit]),
            "A range that ends after the message's last commit.")
        try writeRefused(
            name, "beginning", message(after: 0, through: 7, [commit]),
            "A range from the start of the log that lacks the first commit.")
        try writeRefused(name, "none", message(after: 4, through: 7, []), "An empty commit list.")
        try writeRefused(
            name, "twice", message(after: 4, through: 7, [commit, commit]), "A duplicate commit.")
        let other = Author(node: TestMesh.bytes(8, 8), generation: WriterGeneration(1))
        try writeRefused(
            name, "author", message(after: 4, through: 7, [commit], other),
            "A commit whose author differs from the message's.")
        var bytes = message(after: 4, through: 7, [commit])
        var listed = WireWriter()
        listed.count(1)
        listed.author(other)
        var more = WireWriter()
        more.count(2)
        more.author(other)
        more.author(good.author)
        try writeRefused(
            name, "author-unused", replacing(bytes, listed.bytes, more.bytes),
            "An unused entry in the author table.")
        var none = WireWriter()
        none.count(0)
        bytes = replacing(bytes, listed.bytes, none.bytes)
        try writeRefused(
            name, "author-missing", bytes,
            "A version vector whose author is missing from the author table.")
        // The range from 0 to 0 marks a message of individual commits, not a contiguous log range.
        let bare = Commit(
            header: commit.header, signature: commit.signature,
            proof: CommitProof(noneOf: commit.header), records: [])
        try `The vectors`().writeValid(
            name, named: "headers",
            message(after: 0, through: 0, [bare]),
            "A signed commit header without its records.")
        var forged = message(after: 0, through: 0, [bare])
        forged[forged.count - 1] ^= 1
        try writeRefused(
            name, "headers-forged", forged, "A header-only commit with its last byte altered.")
    }

    /// Writes the membership protocol's probe (ping) messages with invalid addresses.
    static func writeAddresses(_ probe: [UInt8]) throws {
        for (fault, port, comment) in [
            ("address-port", "0000", "An address with port 0."),
            ("address-text", "7 74", "An address with a space in its port."),
        ] {
            let bytes = replacing(
                probe, Array("10.0.0.1:7374".utf8), Array("10.0.0.1:\(port)".utf8))
            try writeRefused("probe", fault, bytes, comment)
        }
    }
}
