// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshCrypto
import MeshLink
@testable import MeshReplication
@testable import MeshRules
@testable import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// Decodes and re-encodes the text formats of the paged feed.
enum FeedVectors {
    /// - Parameter bytes: One entry, as `NAME=VALUE`.
    static func reencodeProgress(_ bytes: [UInt8]) throws -> [UInt8] {
        let parts: [String] = String(decoding: bytes, as: UTF8.self).components(separatedBy: "=")
        try #require(parts.count == 2)
        if parts[0] == ScopeStatus.name, let status = ScopeStatus(parts[1]) {
            return Array("\(ScopeStatus.name)=\(status.text)".utf8)
        }
        if parts[0] == ErasureProgress.name, let text = ErasureProgress(parts[1])?.text {
            return Array("\(ErasureProgress.name)=\(text)".utf8)
        }
        guard let log = LogTag(parts[0]), let progress = LogProgress(parts[1]) else {
            throw WireError.invalid("progress")
        }
        return Array("\(log.text)=\(progress.text)".utf8)
    }

    static func reencodeCursor(_ bytes: [UInt8]) throws -> [UInt8] {
        guard let cursor = PagedCursor(String(decoding: bytes, as: UTF8.self)) else {
            throw WireError.invalid("cursor")
        }
        return Array(cursor.text.utf8)
    }
}

/// Checks the decoded values of the vectors that `Tests/Support/format-vectors.py` writes.
///
/// A round trip alone would miss a mistake that the encoder and the decoder share. It also leaves
/// extensions (optional fields with a numeric tag) unparsed, because records and policy documents
/// keep them as bytes.
///
/// The expected numbers are those that the script encodes. A `HybridTime` has the milliseconds
/// above a 16-bit counter, hence `time << 16`.
@Suite struct `The vectors derived from the specifications` {
    private let mesh: TestMesh
    private let author: Author
    private let other: Author
    private let orders: Scope = Scope(namespace: "orders", audience: .site("s1"))
    private let time: UInt64 = 1_700_000_000_000

    init() throws {
        mesh = try TestMesh()
        author = Author(
            node: try #require(NodeID([UInt8](0..<32))), generation: WriterGeneration(7))
        other = Author(
            node: try #require(NodeID([UInt8](32..<64))), generation: WriterGeneration(9))
    }

    private func bytes(_ name: String) throws -> [UInt8] {
        try Vector(file: "\(name).txt").bytes
    }

    private func text(_ name: String) throws -> String {
        String(decoding: try bytes(name), as: UTF8.self)
    }

    @Test func `hold a barrier's messages`() throws {
        let menu = Scope(namespace: "menu", audience: .all)
        let probe = try Probe(decoding: bytes("barrier-probe-page-ok"))
        #expect(probe.target == .remote && probe.lane == 3 && probe.listing.nonce == 5)
        #expect(probe.listing.logs.map(\.author) == [author, other])
        #expect(probe.listing.logs.map(\.sequences) == [[1, 3, 130], [UInt64](1...64)])
        var empty = ScopeListing(scope: menu)
        empty.nonce = 5
        let reply = try ProbeReply(decoding: bytes("barrier-reply-ok"))
        #expect(reply.listing == empty.id && reply.epoch == 11)
        #expect(!reply.coverage.isEqual && reply.coverage.isBehind)
        #expect(reply.coverage.covered == [true, false])
        let messages: [String: LinkMessage] = [
            "probe": .probe(probe.encoded), "probe-reply": .probeReply(reply.encoded),
            "tunnel-open": .tunnel(
                RelayFrame(call: 7, isReply: false, .open(site: "s1", topic: "link"))),
            "tunnel-data": .tunnel(
                RelayFrame(call: 7, isReply: true, .data(Array("MSH1".utf8), isLast: false))),
            "barrier-wanted": .barrierWanted(7, menu),
            "barrier-passed": .barrierPassed(7, menu, isFilled: true, hasHoles: false),
        ]
        for (name, message) in messages {
            #expect(try LinkMessage(decoding: bytes("link-message-\(name)-ok")) == message)
        }
    }

    /// A name that ends in `-ignored` selects a valid record with a malformed extension.
    private func record(_ name: String) throws -> Record {
        try Record(decoding: bytes("record-\(name)-ok"))
    }

    private func policy(_ name: String) throws -> PolicyDocument {
        try PolicyDocument(decoding: bytes("policy-document-\(name)-ok"), root: mesh.root)
    }

    /// A `delivered` message reports how far the central servers have stored each log.
    @Test func `list the delivered sequence number of each log`() throws {
        let menu = LogName(scope: Scope(namespace: "menu", audience: .all), author: other)
        let logs: [LogName: UInt64] = [menu: 2, LogName(scope: orders, author: author): 300]
        #expect(try LinkMessage(decoding: bytes("link-message-delivered-ok")) == .delivered(logs))
        #expect(
            try LinkMessage(decoding: bytes("link-message-delivered-empty-ok")) == .delivered([:]))
    }

    /// The record is the second of three writes that the token `pos` sent with the idempotency key
    /// `order-1`.
    @Test func `identify a request in extension 129`() throws {
        let extensions: Extensions = try record("request").extensions
        let request = RequestInfo(
            id: RequestInfo.id(of: "token/pos order-1"), index: 1, count: 3, isNew: true)
        #expect(RequestInfo(extensions) == request)
        #expect(extensions.fields == [request.field])
    }

    /// The fingerprint hashes a request's content, to detect the reuse of an idempotency key.
    @Test func `carry a request's fingerprint in extension 130`() throws {
        let extensions: Extensions = try record("fingerprint").extensions
        let fingerprint = RequestFingerprint(of: Blake2b.hash(Array("PUT menu@all soup\0hot".utf8)))
        #expect(RequestFingerprint(extensions) == fingerprint)
        #expect(extensions.fields == [fingerprint.field])
    }

    /// A late retry of an old request can overwrite a newer write. The server then repeats the
    /// newer write as a *reassertion*, which names the original and the retry that it supersedes. A
    /// `Dot` identifies a write by its author and sequence number.
    @Test func `carry a reassertion in extension 131`() throws {
        let extensions: Extensions = try record("reassertion").extensions
        let original = Reassertion.Write(
            dot: Dot(author: author, sequence: 5), firstStamp: HybridTime(time << 16))
        let superseded = Reassertion.Write(
            dot: Dot(author: other, sequence: 6), firstStamp: HybridTime(time << 16 | 1))
        let reassertion = Reassertion(of: original, depth: 1, superseding: [superseded])
        #expect(Reassertion(extensions) == reassertion)
        #expect(extensions.fields == [reassertion.field])
    }

    /// A cell is one node's contribution to a counter. If a client's retry makes two nodes apply
    /// the same increment, one cancels its copy and names the other node's copy as the one that is
    /// kept.
    @Test func `carry a cell's cancellations in extension 132`() throws {
        let record: Record = try record("cancellations")
        let cell: CounterCell = try #require(CounterCell(record))
        var entry = CounterCell.Entry(generation: other.generation)
        entry.count = 300
        let keptCopy = Cancellation.KeptCopy(entry, of: other.node)
        #expect(cell.cancellations == [Cancellation(keptCopy: keptCopy, amount: -2)])
        #expect(cell.record(record.key, stamp: record.stamp) == record)
    }

    /// Each node may subtract from a bounded counter only as far as its rights allow. A claim
    /// records that a node has taken over rights from another node, the source.
    @Test func `carry a cell's claims in extension 139`() throws {
        let claiming: Record = try record("claims")
        let cell: CounterCell = try #require(CounterCell(claiming))
        let source: UInt64 = CounterCell.Transfer.shortID(of: other.node)
        #expect(
            cell.claims == [RightsClaim(generation: WriterGeneration(7), source: source, amount: 5)]
        )
        #expect(cell.record(claiming.key, stamp: claiming.stamp) == claiming)
        #expect(CounterCell(try record("claims-ignored"))?.claims == [])
    }

    /// An origin is the name with which a connector to an external system marks its writes.
    @Test func `carry an origin in extension 133`() throws {
        let extensions: Extensions = try record("origin").extensions
        let origin: WriteOrigin = try #require(WriteOrigin(extensions))
        #expect(origin.name == "erp")
        #expect(extensions.fields == [origin.field])
    }

    @Test func `carry a receipt number in extension 134`() throws {
        let extensions: Extensions = try record("number").extensions
        let expected = SerialNumber(series: "till/s1/a/0123456789abcdef", number: 17)
        #expect(SerialNumber(extensions) == expected)
        #expect(extensions.fields == [expected.field])
        #expect(SerialNumber(try record("number-ignored").extensions) == nil)
    }

    @Test func `carry a lifetime in extension 136 and mark an expiry with 137`() throws {
        let lifetime = Lifetime(seconds: 90, start: HybridTime(time << 16))
        #expect(try record("lifetime").lifetime == lifetime)
        #expect(try record("lifetime").extensions.fields == [lifetime.field])
        #expect(try record("lifetime-ignored").lifetime == nil)
        #expect(try record("automatic").isExpiry)
        #expect(try !record("automatic-ignored").isExpiry)
    }

    @Test func `name a writer in extension 141 and the keys of a request in 142`() throws {
        let menu = Scope(namespace: "menu", audience: .all)
        let tea = try RecordKey("tea")
        let soup = try RecordKey("soup")
        let shape = RequestShape(of: [(scope: menu, key: tea), (scope: menu, key: soup)])
        #expect(try record("writer").writer == "door/ann")
        #expect(try record("writer-ignored").writer == nil)
        #expect(RequestShape(try record("shape").extensions) == shape)
        #expect(RequestShape(try record("shape-ignored").extensions) == nil)
    }

    @Test func `mark a retried request in extension 143`() throws {
        #expect(try record("retried").isRetried)
        #expect(try !record("retried-ignored").isRetried)
    }

    @Test func `treat a malformed record extension as absent`() throws {
        #expect(RequestInfo(try record("request-ignored").extensions) == nil)
        #expect(RequestFingerprint(try record("fingerprint-ignored").extensions) == nil)
        #expect(Reassertion(try record("reassertion-ignored").extensions) == nil)
        #expect(CounterCell(try record("cancellations-ignored"))?.cancellations == [])
        #expect(WriteOrigin(try record("origin-ignored").extensions) == nil)
    }

    @Test func `carry the acknowledgement level and the retention in a policy's extensions`() throws
    {
        let period: Retention = .period(try #require(RetentionPeriod("400d")))
        let cases: [(name: String, level: AckLevel, retention: Retention)] = [
            ("retention", .local, period), ("dropped", .local, .dropped),
            ("ack-retention", .central, period),
        ]
        for (name, level, retention) in cases {
            let signed = PolicyDocument(
                of: "orders", .orders, ackLevel: level, retention: retention, created: time,
                key: mesh.enrol, mesh: mesh.root.meshID)
            #expect(try policy(name) == signed, "\(name)")
        }
    }

    /// The vectors have a period of 0, a period encoded in five bytes instead of four, a period on
    /// a dropped namespace, and an unknown acknowledgement level.
    @Test func `ignore policy extensions that are unreadable or overridden`() throws {
        #expect(try policy("retention-zero").retention == .forever)
        #expect(try policy("retention-long").retention == .forever)
        #expect(try policy("dropped-retention").retention == .dropped)
        #expect(try policy("ack-unknown").ackLevel == .local)
    }

    /// A purge list names a node's records to delete, as ranges of sequence numbers in each of the
    /// node's logs. The node has one log per writer generation.
    @Test func `list the purged ranges of each generation`() throws {
        let list = try PurgeList(decoding: bytes("purge-list-two-ok"))
        let ranges: [WriterGeneration: [ClosedRange<UInt64>]] = [
            WriterGeneration(7): [1...3, 10...12],
            WriterGeneration(263): [200...200, 202...16_384],
        ]
        #expect(list.writtenCount == 300)
        #expect(list.logs.mapValues(\.ranges) == ranges)
    }

    /// The change-feed consumer has every record through 300 and, after a gap, some up to 305. 1000
    /// identifies its key filter, and 40 is the salt of its event IDs. The flags say that it has
    /// received merged values of keys, and everything up to its cursor.
    @Test func `restore a consumer's progress`() throws {
        var progress = ScopeProgress(filterHash: 0)
        for name in ["feed-progress-log-ok", "feed-progress-scope-ok"] {
            let entry: [String] = try text(name).components(separatedBy: "=")
            let isRestored: Bool = progress.restore(entry[0], entry[1])
            #expect(isRestored, "\(name)")
        }
        progress.resume(with: .valid, filterHash: 1000)
        #expect(progress.frontier(of: author) == 300)
        #expect(progress.highestDelivered(of: author) == 305)
        #expect(progress.eventIDSalt == 40)
        #expect(progress.hasStates && progress.isCurrentAtCursor && !progress.isResetting)
    }

    @Test func `name the server, epoch and position of a paged feed's cursor`() throws {
        let cursor = PagedCursor(
            server: author.node, epoch: [UInt8](1...8), position: FeedPosition(column: 1024))
        #expect(try cursor.text == text("feed-cursor-ok"))
    }

    /// The file `event-ids` describes each event and gives its expected ID, in this order.
    @Test func `give each kind of feed event its id`() throws {
        let key = try RecordKey("soup")
        let (dot, position) = (Dot(author: author, sequence: 5), FeedPosition(column: 1024))
        let entries: [String] = try ["request", "origin"].map { name in
            let entry = StoredVersion(
                dot: dot, record: try record(name), position: position, merge: .log)
            return EventID.entry(entry, in: orders)
        }
        let others: [String] = [
            EventID.state(of: key, in: orders, etag: "abc", salt: 40),
            EventID.retraction(after: dot, in: orders),
            EventID.reset(of: orders, salt: 40, isComplete: false),
            EventID.reset(of: orders, salt: 40, isComplete: true),
            EventID.removal(of: key, in: orders, at: position),
        ]
        let file: URL = Vector.folder.appendingPathComponent("event-ids")
        let expected: [String] = try String(contentsOf: file, encoding: .utf8)
            .split(separator: "\n").filter { !$0.hasPrefix("#") }.map(String.init)
        #expect(entries + others == expected)
    }
}
