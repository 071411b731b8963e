// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshCrypto
import MeshReplication
import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// The test vectors for the anti-entropy Merkle trees. Each line is `name: preimage hash`. The
/// example is leaf number 3 with records in the first and last of its 64 positions, a node with two
/// such leaves among its 16 children, a log that ends at sequence number 300, and its scope.
enum DigestVectors {
    private static let file = Vector.folder.appendingPathComponent("digests")
    private static let ids: [Digest] = [TestMesh.bytes(1, 1), TestMesh.bytes(1, 2)]

    private static func leaf() -> Digest {
        DigestTree.hash(leaf: 3, records: [(offset: 0, id: ids[0]), (offset: 63, id: ids[1])])
    }

    private static func children() -> [Digest] {
        [leaf(), leaf()] + [Digest](repeating: .zero, count: 14)
    }

    private static func log(_ author: Author) -> LogState {
        LogState(author: author, frontier: 300, root: leaf())
    }

    /// The hashes as the code computes them.
    static func computed(_ author: Author) -> [String: Digest] {
        [
            "leaf": leaf(), "node": DigestTree.hash(index: 1, children: children()),
            "log": log(author).hash, "scope": AuthorTrie([log(author)]).root,
        ]
    }

    /// Builds each preimage by hand. Its first byte is its kind: 0 leaf, 1 node, 2 log or 4 scope.
    static func write(_ author: Author) throws {
        var preimages: [(String, WireWriter)] = []
        var leafWriter = WireWriter()
        leafWriter.u8(0)
        leafWriter.u64(3)
        for (offset, id) in [(UInt8(0), ids[0]), (63, ids[1])] {
            leafWriter.u8(offset)
            leafWriter.append(id)
        }
        preimages.append(("leaf", leafWriter))
        var nodeWriter = WireWriter()
        nodeWriter.u8(1)
        for child in children() { nodeWriter.append(child) }
        preimages.append(("node", nodeWriter))
        var logWriter = WireWriter()
        logWriter.u8(2)
        logWriter.author(author)
        logWriter.u64(300)
        logWriter.append(leaf())
        preimages.append(("log", logWriter))
        var scopeWriter = WireWriter()
        scopeWriter.u8(4)
        scopeWriter.append(log(author).hash)
        preimages.append(("scope", scopeWriter))
        let lines = preimages.map { name, writer in
            "\(name): \(Hex.encode(writer.bytes)) \(Blake2b.hash(writer.bytes))"
        }
        let comment =
            "# Merkle hashes: leaf 3 (offsets 0, 63), a two-leaf node, a log to 300, its scope.\n"
        try (comment + lines.joined(separator: "\n") + "\n").write(
            to: file, atomically: true, encoding: .utf8)
    }

    static func read() throws -> [(name: String, preimage: [UInt8], hash: String)] {
        try String(contentsOf: file, encoding: .utf8).split(separator: "\n")
            .filter { !$0.hasPrefix("#") }.map { line in
                let fields = line.split(separator: " ")
                return (
                    String(fields[0].dropLast()), try #require(Hex.decode(String(fields[1]))),
                    String(fields[2])
                )
            }
    }
}

extension `The vectors` {
    @Test func `of digests match both their preimages and the computed hashes`() throws {
        let identity = mesh.identity("till")
        let author = Author(
            node: identity.certificate.node, generation: WriterGeneration(0x2_0000_0007))
        let computed = DigestVectors.computed(author)
        let vectors = try DigestVectors.read()
        #expect(vectors.count == computed.count)
        for vector in vectors {
            #expect(Blake2b.hash(vector.preimage).description == vector.hash)
            #expect(computed[vector.name]?.description == vector.hash, "\(vector.name)")
        }
    }
}
