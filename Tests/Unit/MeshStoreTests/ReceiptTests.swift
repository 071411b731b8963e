// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import MeshRules
import MeshStore
import Testing

@testable import MeshSQLite

/// A receipt is the result of one write. Receipts are stored so that a retried request gets the
/// same response, and those with consecutive sequence numbers are run-length encoded.
@Suite struct `Encoded write receipts` {
    private func author(_ number: UInt8) throws -> Author {
        Author(
            node: try #require(NodeID([UInt8](repeating: number, count: 32))),
            generation: WriterGeneration(7))
    }

    private func receipt(_ author: Author, _ sequence: UInt64, isNew: Bool = true) -> Receipt {
        let dot = Dot(author: author, sequence: sequence)
        return Receipt(dot: dot, live: [dot], isNew: isNew)
    }

    @Test func `round-trip in a mixed list`() throws {
        let (one, other) = (try author(1), try author(2))
        let withSiblings = Receipt(
            dot: Dot(author: one, sequence: 9),
            live: [Dot(author: one, sequence: 9), Dot(author: other, sequence: 3)], isNew: false)
        let none = Receipt(dot: nil, live: [], isNew: false)
        let all = [
            receipt(one, 1), receipt(one, 2), receipt(one, 3, isNew: false), receipt(one, 5),
            receipt(other, 6), withSiblings, none, receipt(one, 10), receipt(one, 11),
        ]
        for count in 0...all.count {
            let some = Array(all.prefix(count))
            #expect(try StoredReceipts.decode(StoredReceipts.encode(some)).receipts == some)
        }
    }

    @Test func `decode from the older format without run-length encoding`() throws {
        let author = try author(1)
        let node = [UInt8](repeating: 1, count: 32)
        // A dot is a node, a generation (7) and a sequence number (5). A receipt is its flags (2
        // for "has a dot", plus 1 for "is new"), the count of live dots, those dots, and its own
        // dot.
        let encodedDot: [UInt8] = node + [7, 0, 0, 0, 0, 0, 0, 0] + [5, 0, 0, 0, 0, 0, 0, 0]
        #expect(
            try StoredReceipts.decode([3, 1] + encodedDot + encodedDot).receipts == [
                receipt(author, 5)
            ])
        #expect(
            try StoredReceipts.decode([2, 1] + encodedDot + encodedDot).receipts
                == [receipt(author, 5, isNew: false)])
    }

    /// `RequestAttempts` is what a server stores to recognise the same request when a
    /// client has retried it at another server.
    @Test func `keep the attempts of their request`() throws {
        let receipts = [receipt(try author(1), 5)]
        let attempts = RequestAttempts(
            fingerprint: RequestFingerprint(bits: 7), firstStamp: HybridTime(9),
            startDots: [Dot(author: try author(2), sequence: 3)])
        let decoded = try StoredReceipts.decode(StoredReceipts.encode(receipts, attempts: attempts))
        #expect(decoded.receipts == receipts && decoded.attempts == attempts)
    }

    @Test func `are compact for consecutive sequence numbers`() throws {
        let author = try author(1)
        let all = (1...1000).map { receipt(author, UInt64($0)) }
        #expect(StoredReceipts.encode(all).count < 64)
    }

    @Test func `fail to decode or stay bounded in number when corrupt`()
        throws
    {
        let bytes = StoredReceipts.encode([receipt(try author(1), 5), receipt(try author(1), 6)])
        for bit in 0..<bytes.count * 8 {
            var corrupt = bytes
            corrupt[bit / 8] ^= 1 << (bit % 8)
            #expect((try? StoredReceipts.decode(corrupt))?.receipts.count ?? 0 <= 1024)
        }
        #expect(throws: WireError.self) { try StoredReceipts.decode(Array(bytes.dropLast())) }
    }
}
