// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import MeshTesting
import Testing

/// Generates valid and invalid test vectors for checkpoints, which record a change-feed consumer's
/// progress in each log. Many logs can be compacted into hash buckets, called `parts`.
enum CheckpointVectors {
    static func reencode(_ bytes: [UInt8]) throws -> [UInt8] {
        try #require(try Checkpoint(decoding: bytes).encoded)
    }

    static func write(_ author: Author) throws {
        let other = Author(node: author.node, generation: WriterGeneration(1))
        var checkpoint = Checkpoint(by: author.node)
        let scope = try #require(Scope("orders@site/s1"))
        for (name, author, through, commit) in [
            ("menu@all", author, 5, TestMesh.bytes(2, 2)), ("orders@site/s1", author, 70_000, nil),
            ("orders@site/s1", other, 1, TestMesh.bytes(3, 3)),
        ] as [(String, Author, UInt64, Digest?)] {
            let log = LogName(scope: try #require(Scope(name)), author: author)
            checkpoint.set(.init(through: through, commit: commit), of: log)
        }
        let bytes = try #require(checkpoint.encoded)
        try `The vectors`().writeValid("checkpoint", bytes, "Three logs of two scopes.")
        let logs = (1...20).map {
            LogName(
                scope: scope, author: Author(node: author.node, generation: WriterGeneration($0)))
        }
        for log in logs {
            checkpoint.set(.init(through: 3, commit: TestMesh.bytes(4, 4)), of: log)
        }
        let compact = try #require(checkpoint.compacting(logs, salt: 9).encoded)
        try `The vectors`().writeValid(
            "checkpoint", named: "parts", compact,
            "Two listed logs, and 20 compacted into buckets.")
        func writeInvalid(
            _ fault: String, _ logs: [(UInt64, UInt64)], parts: [UInt8] = [0], _ text: String
        ) throws {
            // The layout is in the article `Checkpoints`: a version, a server, and then one scope.
            var writer = WireWriter()
            writer.u8(1)
            writer.u64(7)
            writer.count(1)
            writer.scope(try #require(Scope("menu@all")))
            writer.count(logs.count)
            for (author, through) in logs {
                writer.u64(author)
                writer.varint(through)
                writer.u64(0)
            }
            writer.append(parts)
            try RecordVectors.writeRefused("checkpoint", fault, writer.bytes, text)
        }
        // Each pair is a log's author and sequence number. `parts` is the number of buckets,
        // followed by a 0 for each empty bucket.
        try writeInvalid("no-log", [], "A scope without a log.")
        try writeInvalid("order", [(2, 1), (1, 1)], "Logs in descending order.")
        try writeInvalid("twice", [(2, 1), (2, 1)], "A duplicate log.")
        try writeInvalid("sequence-0", [(1, 0)], "A log with sequence number 0.")
        try writeInvalid(
            "parts-odd", [], parts: [3, 0, 0, 0],
            "A bucket count of 3, which is not a power of two.")
        try writeInvalid("parts-empty", [], parts: [2, 0, 0], "Only empty buckets, and no log.")
        try writeInvalid(
            "sequence-high", [(1, Dot.sequenceMax + 1)], "A sequence number above 2^62.")
        try RecordVectors.writeRefused(
            "checkpoint", "version", [2] + bytes.dropFirst(), "Unsupported version 2.")
        try RecordVectors.writeRefused(
            "checkpoint", "long", [UInt8](repeating: 1, count: Checkpoint.byteCountMax + 1),
            "One byte over the size limit.")
    }
}
