// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import Testing

/// Checks the encoding of the record extensions with which servers correct a request that two of
/// them applied: the request's fingerprint (tag 130), the mark of a value that was written again
/// (131), and a cancelled duplicate increment (132). The expected bytes follow the articles
/// `RecordFormat` and `CounterFormat`.
@Suite struct `The record extensions for retries` {
    private func u64(_ value: UInt8) -> [UInt8] { [value, 0, 0, 0, 0, 0, 0, 0] }

    private func field(_ tag: UInt8, _ bytes: [UInt8]) -> Extensions {
        Extensions([Extensions.Field(tag: tag, bytes: bytes)])
    }

    @Test func `hold the first bytes of the request's hash`() throws {
        let fingerprint = RequestFingerprint(of: try #require(Digest(Array(1...32))))
        #expect(fingerprint.field == Extensions.Field(tag: 130, bytes: Array(1...8)))
        #expect(RequestFingerprint(field(130, Array(1...8))) == fingerprint)
        #expect(RequestFingerprint(field(130, Array(1...9))) == nil)
    }

    @Test func `name the write that a record repeats, and the retries it overrules`() throws {
        // A write is encoded as node, writer generation, sequence number and timestamp.
        let node = [UInt8](repeating: 0, count: 32)
        let original: [UInt8] = node + u64(7) + u64(5) + u64(100)
        let overruled: [UInt8] = node + u64(8) + u64(3) + u64(90)
        // The depth is 2, and one overruled write follows.
        let bytes: [UInt8] = original + [2, 1] + overruled
        func write(_ generation: UInt64, _ sequence: UInt64, _ stamp: UInt64) -> Reassertion.Write {
            let dot = Dot(
                author: Author(node: .zero, generation: WriterGeneration(generation)),
                sequence: sequence)
            return Reassertion.Write(dot: dot, firstStamp: HybridTime(stamp))
        }
        let mark = Reassertion(of: write(7, 5, 100), depth: 2, superseding: [write(8, 3, 90)])
        #expect(mark.field.bytes == bytes)
        #expect(Reassertion(field(131, bytes)) == mark)
        #expect(Reassertion(field(131, bytes + [0])) == nil)
        for count in 0..<bytes.count {
            #expect(Reassertion(field(131, Array(bytes.prefix(count)))) == nil)
        }
    }

    @Test func `cancel a duplicate increment only if the other server's copy is known`() throws {
        // A cell is one server's subtotal of a counter: `count` increments that sum to `total`.
        func cell(count: UInt64, total: Int64, _ extensions: Extensions = .none) throws -> Record {
            var entry = CounterCell.Entry(generation: WriterGeneration(9))
            (entry.count, entry.total) = (count, total)
            return Record(
                kind: .put, stamp: HybridTime(1), key: try RecordKey("k"), context: .empty,
                contentType: "", body: CounterCell([entry]).encoded, extensions: extensions)
        }
        // This server cancelled its increment of 5, because node 0 applied the same request as the
        // third increment of its writer generation 9. The bytes are the number of cancellations,
        // the node, the generation, the count 3, and the amount 5 in zigzag encoding.
        let bytes: [UInt8] = [1] + u64(0) + u64(9) + [3, 10]
        let record = try cell(count: 2, total: 0, field(132, bytes))
        let own = (
            node: try #require(NodeID(Array(1...32))), cell: try #require(CounterCell(record))
        )
        #expect(own.cell.record(record.key, stamp: record.stamp) == record)
        // Without node 0's cell, the cancelled 5 still counts.
        #expect(CounterSum([own]).value == 5)
        // The 5 counts once in both cases: it is added to node 0's first two increments (20), and
        // is already part of the total of all three (25).
        for (count, total, value) in [(UInt64(2), Int64(20), Int64(25)), (3, 25, 25)] {
            let keptCopy = try #require(CounterCell(try cell(count: count, total: total)))
            #expect(CounterSum([own, (.zero, keptCopy)]).value == value)
        }
        let malformed = try cell(count: 2, total: 0, field(132, Array(bytes.dropLast())))
        #expect(CounterCell(malformed)?.cancellations == [])
    }
}
