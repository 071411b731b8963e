// SPDX-License-Identifier: Apache-2.0

@testable import Mesh
import MeshAPI
import MeshCore
import MeshDiscovery
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// Generates test vectors: files with encoded bytes and the result that a decoder must give.
///
/// These are invalid anti-entropy messages, discovery beacons, signed documents and content
/// messages, mostly made by corrupting a valid vector, and valid and invalid change feed cursors.
/// An invalid vector is named `FORMAT-FAULT.txt`, where the fault is a label for what is wrong.
enum FailureVectors {
    /// Parses a cursor and prints it again, which must reproduce a valid vector.
    static func reencodeCursor(_ bytes: [UInt8]) throws -> [UInt8] {
        do { return Array(try FeedCursor(String(decoding: bytes, as: UTF8.self)).text.utf8) } catch
        {
            throw WireError.invalid("cursor")
        }
    }

    /// Derives invalid vectors from the valid ones, which must have been written first.
    static func write(_ mesh: TestMesh) throws {
        try writeCursors()
        try writeBeacons(mesh)
        // Invalid anti-entropy messages, whose format is named "turn" (see the article
        // `SyncProtocol`). A message is a sequence of parts, each starting with a type byte. Every
        // case has a single invalid part, and the comment above it explains its bytes in order.
        for (fault, bytes, comment): (String, [UInt8], String) in [
            ("part", [9], "Unknown part type 9."),
            // Type 1 (summary), an index, a count, and a 16-byte MAC. The scopes are divided into
            // `count` subsets (windows), and a round compares the one at the index.
            (
                "window", [1, 2, 2] + repeatElement(0, count: 16),
                "Window index 2 with a count of 2."
            ),
            // Type 3 (scopes), and the count as a varint.
            ("scopes", [3, 0x81, 0x20], "4,097 scopes; the limit is 4,096."),
            // Type 6 (hash subtrees), scope 0, the log's six-byte short ID 7, level 0, and count 0.
            ("level", [6, 0, 7, 0, 0, 0, 0, 0, 0, 0], "Subtree level 0; the minimum is 1."),
            // Type 7 (leaves), the same scope and log, and the count as a varint. The last case has
            // one empty leaf, whose index is the varint 2^64 - 1.
            (
                "entries", [7, 0, 7, 0, 0, 0, 0, 0, 0x81, 0x80, 4],
                "65,537 leaves; the limit is 65,536."
            ),
            (
                "index", [7, 0, 7, 0, 0, 0, 0, 0, 1] + repeatElement(0xff, count: 9) + [1, 0],
                "A leaf index beyond the maximum sequence number."
            ),
        ] {
            try RecordVectors.writeRefused("turn", fault, bytes, comment)
        }
        for (offset, field) in ["audience", "writers", "merge"].enumerated() {
            try writeFlipped(
                "policy", field, at: offset, "An unknown value in the field '\(field)'.")
        }
        for format in ["root", "certificate", "revocation", "release"] {
            try writeFlipped(format, "signature", at: -2, "A changed bit in the last signature.")
        }
        try writeFlipped("manifest", "version", at: 0, "An unsupported version.")
        try writeFlipped("content-message", "kind", at: 0, "An unknown kind byte.")
        try writeFlipped("ticket", "changed", at: -40, "A ticket file with one corrupt character.")
        let path = RecordVectors.replacing(
            try validBytes("manifest"), Array("bin/run".utf8), Array("../.run".utf8))
        try RecordVectors.writeRefused("manifest", "path", path, "A path traversal with '..'.")
    }

    private static func validBytes(_ format: String) throws -> [UInt8] {
        try #require(try Vector.all().first { $0.name == "\(format)-ok.txt" }).bytes
    }

    /// - Parameter offset: The byte in which to flip a bit, counted from the end if negative.
    private static func writeFlipped(
        _ format: String, _ fault: String, at offset: Int, _ comment: String
    )
        throws
    {
        var bytes = try validBytes(format)
        bytes[offset < 0 ? bytes.count + offset : offset] ^= 0x10
        try RecordVectors.writeRefused(format, fault, bytes, comment)
    }

    private static func writeBeacons(_ mesh: TestMesh) throws {
        // Each number is the offset of a byte in that field.
        for (field, offset) in ["magic": 0, "version": 4, "mesh": 6, "epoch": 14, "tag": -1] {
            try writeFlipped("beacon", field, at: offset, "A flipped bit in '\(field)'.")
        }
        try RecordVectors.writeRefused(
            "beacon", "long", validBytes("beacon") + repeatElement(0, count: 173),
            "257 bytes; the limit is 256.")
        let portless = Beacon(
            epoch: 1, node: TestMesh.bytes(8, 8), incarnation: Incarnation(1), port: 0, counter: 1)
        try RecordVectors.writeRefused(
            "beacon", "port", portless.encoded(mesh: mesh.root.meshID, key: mesh.secret.beaconKey),
            "A correctly authenticated beacon with the invalid port 0.")
    }

    private static func writeCursors() throws {
        // A cursor is the feed's epoch in hexadecimal and a position. That form (`own`) suits only
        // the server that issued it. With a checkpoint, a client can resume at another server.
        let plain = "0102030405060708-1740800000000000"
        let withCheckpoint = FeedCursor(
            epoch: Array(1...8),
            .init(position: .beginning, checkpoint: try validBytes("checkpoint")))
        for (name, text) in ["own": plain, "checkpoint": withCheckpoint.text] {
            // `The vectors` is the test suite that checks these files.
            try `The vectors`().writeValid("cursor", named: name, Array(text.utf8), text)
        }
        for (fault, text) in [
            "no-position": "0102030405060708", "epoch": "010203040506070g-1",
            "position-high": "0102030405060708-18446744073709551616",
            "position-negative": "0102030405060708--1",
        ] {
            try RecordVectors.writeRefused("cursor", fault, Array(text.utf8), text)
        }
    }
}
