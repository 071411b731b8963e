// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshTesting
import Testing

@testable import MeshContent

func randomBytes(_ count: Int, seed: UInt64) -> [UInt8] {
    var random = SeededGenerator(seed: seed)
    return (0..<count).map { _ in UInt8(truncatingIfNeeded: random.next() >> 32) }
}

@Suite struct `The chunker` {
    @Test func `covers the input with chunks of bounded, near-normal length`() throws {
        try Sodium.start()
        let lengths = Chunker.lengths(randomBytes(4 << 20, seed: 1))
        #expect(lengths.reduce(0, +) == 4 << 20)
        for length in lengths.dropLast() {
            #expect(
                (ContentSpecification.chunkBytesMin...ContentSpecification.chunkBytesMax).contains(
                    length))
        }
        let mean = (4 << 20) / lengths.count
        #expect((24_000...44_000).contains(mean), "\(mean)")
        #expect(Chunker.lengths([]) == [] && Chunker.lengths([1]) == [1])
    }

    @Test func `limits the chunk length for constant input`() throws {
        try Sodium.start()
        let lengths = Chunker.lengths([UInt8](repeating: 0, count: 1 << 20))
        #expect(lengths.allSatisfy { $0 <= ContentSpecification.chunkBytesMax })
    }

    @Test func `changes only the chunks near an insertion`() throws {
        try Sodium.start()
        let old = randomBytes(2 << 20, seed: 2)
        let new = Array(old.prefix(700_001)) + [1, 2, 3] + Array(old.dropFirst(700_001))
        func ids(_ bytes: [UInt8]) -> [Digest] {
            var start = 0
            return Chunker.lengths(bytes).map { length in
                defer { start += length }
                return Manifest.id(of: Array(bytes[start..<(start + length)]))
            }
        }
        let known = Set(ids(old))
        #expect(ids(new).count { !known.contains($0) } <= 4)
    }

    @Test func `keeps its chunk boundaries stable across versions`() throws {
        try Sodium.start()
        // Changing the gear table or a mask would prevent the reuse of all published chunks.
        let lengths = Chunker.lengths(randomBytes(400_000, seed: 3))
        #expect(
            lengths == [
                34376, 34595, 35069, 35599, 43723, 35132, 50920, 51525, 45798, 33263,
            ])
    }
}
