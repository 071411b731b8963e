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

    @Test func `hold a reassertion`() throws {
        let node = [UInt8](repeating: 0, count: 32)
        let original: [UInt8] = node + u64(7) + u64(5) + u64(100)
        let overruled: [UInt8] = node + u64(8) + u64(3) + u64(90)
        let bytes: [UInt8] = original + [2, 1] + overruled
        func write(_ generation: UInt64, _ sequence: UInt64, _ stamp: UInt64) -> Reassertion.Write {
            let dot = Dot(
                author: Author(node: .zero, generation: WriterGeneration(generation)),
                sequence: sequence)
            return Reassertion.Write(dot: dot, origin: HybridTime(stamp))
        }
        let mark = Reassertion(of: write(7, 5, 100), depth: 2, overruling: [write(8, 3, 90)])
        #expect(mark.field.bytes == bytes)
        #expect(Reassertion(field(131, bytes)) == mark)
        #expect(Reassertion(field(131, bytes + [0])) == nil)
        for count in 0..<bytes.count {
            #expect(Reassertion(field(131, Array(bytes.prefix(count)))) == nil)
        }
    }

    @Test func `hold a cancellation that applies only if the other copy is present`() throws {
        func cell(count: UInt64, total: Int64, _ extensions: Extensions = .none) throws -> Record {
            var entry = CounterCell.Entry(generation: WriterGeneration(9))
            (entry.count, entry.total) = (count, total)
            return Record(
                kind: .put, stamp: HybridTime(1), key: try RecordKey("k"), context: .empty,
                contentType: "", body: CounterCell([entry]).encoded, extensions: extensions)
        }
        // 5 was cancelled in favour of the third increment of generation 9 of node 0.
        let bytes: [UInt8] = [1] + u64(0) + u64(9) + [3, 10]
        let record = try cell(count: 2, total: 0, field(132, bytes))
        let own = (
            node: try #require(NodeID(Array(1...32))), cell: try #require(CounterCell(record))
        )
        #expect(own.cell.record(record.key, stamp: record.stamp) == record)
        #expect(CounterSum([own]).value == 5)
        for (count, total, value) in [(UInt64(2), Int64(20), Int64(25)), (3, 25, 25)] {
            let witness = try #require(CounterCell(try cell(count: count, total: total)))
            #expect(CounterSum([own, (.zero, witness)]).value == value)
        }
        let malformed = try cell(count: 2, total: 0, field(132, Array(bytes.dropLast())))
        #expect(CounterCell(malformed)?.cancellations == [])
    }
}
