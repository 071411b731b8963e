// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshTesting
import Testing

/// A checkpoint records how far a change-feed consumer has read each log. If there are too many
/// logs to list, it hashes them into buckets and stores a checksum for each bucket. The server at
/// which the consumer resumes expands the checkpoint by matching the checksums with its own logs.
@Suite struct `A feed checkpoint with logs compacted into checksums` {
    private let orders = Scope("orders@site/s1")!
    private let node: NodeID = TestMesh.bytes(1, 1)

    private func log(_ generation: UInt64) -> LogName {
        LogName(scope: orders, author: Author(node: node, generation: WriterGeneration(generation)))
    }

    /// An arbitrary position and commit ID for the log of a writer generation.
    private func progress(_ generation: UInt64) -> Checkpoint.DeliveredPrefix {
        Checkpoint.DeliveredPrefix(
            through: generation, commit: TestMesh.bytes(UInt8(generation % 251), 7))
    }

    private func checkpoint(_ generations: [UInt64]) -> Checkpoint {
        var checkpoint = Checkpoint(by: node)
        for generation in generations { checkpoint.set(progress(generation), of: log(generation)) }
        return checkpoint
    }

    private func ends(_ generations: some Sequence<UInt64>) -> [LogName: Checkpoint.DeliveredPrefix]
    {
        Dictionary(uniqueKeysWithValues: generations.map { (log($0), progress($0)) })
    }

    @Test func `expands at a server with a few extra logs, but not if a log is missing`()
        throws
    {
        let generations = Array<UInt64>(1...300)
        let original = checkpoint(generations)
        // 300 logs are too many to list individually.
        #expect(original.encoded == nil)
        let compactBytes = try #require(original.compacting(generations.map(log), salt: 5).encoded)
        let decoded = try Checkpoint(decoding: compactBytes)
        #expect(decoded.expanded(using: ends(1...300)) { _ in true } == original)
        #expect(decoded.expanded(using: ends(1...310)) { _ in true } == original)
        #expect(decoded.expanded(using: ends(2...310)) { _ in true } == nil)
        // A scope that the client may no longer read does not have to match.
        #expect(decoded.expanded(using: [:]) { _ in false }?.counts == [:])
    }

    /// A hostile node can try writer generations until their hashes fall into the same bucket.
    @Test func `cannot be encoded if one hash bucket has too many logs`() {
        let generations = (1...UInt64(20_000)).lazy.filter { generation in
            var writer = WireWriter()
            writer.author(Author(node: node, generation: WriterGeneration(generation)))
            // Keep the authors whose hashes begin with five zero bits, so that they share a bucket.
            return Blake2b.hash(writer.bytes).array[0] < 8
        }.prefix(300)
        #expect(
            checkpoint(Array(generations)).compacting(generations.map(log), salt: 5).encoded == nil)
    }
}
