// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshTesting
import Testing

@Suite struct `A feed checkpoint with logs compacted into checksums` {
    private let orders = Scope("orders@site/s1")!
    private let node: NodeID = TestMesh.bytes(1, 1)

    private func log(_ life: UInt64) -> LogName {
        LogName(scope: orders, author: Author(node: node, life: Life(life)))
    }

    private func told(_ life: UInt64) -> Checkpoint.Told {
        Checkpoint.Told(through: life, commit: TestMesh.bytes(UInt8(life % 251), 7))
    }

    private func checkpoint(_ lives: [UInt64]) -> Checkpoint {
        var checkpoint = Checkpoint(by: node)
        for life in lives { checkpoint.note(told(life), of: log(life)) }
        return checkpoint
    }

    private func ends(_ lives: some Sequence<UInt64>) -> [LogName: Checkpoint.Told] {
        Dictionary(uniqueKeysWithValues: lives.map { (log($0), told($0)) })
    }

    @Test func `expands at a server with a few extra logs, but not if a log is missing`()
        throws
    {
        let lives = Array<UInt64>(1...300)
        let whole = checkpoint(lives)
        #expect(whole.encoded == nil)
        let short = try #require(whole.summing(lives.map(log), salt: 5).encoded)
        let read = try Checkpoint(decoding: short)
        #expect(read.naming(by: ends(1...300)) { _ in true } == whole)
        #expect(read.naming(by: ends(1...310)) { _ in true } == whole)
        #expect(read.naming(by: ends(2...310)) { _ in true } == nil)
        // A scope that the client may no longer read does not have to match.
        #expect(read.naming(by: [:]) { _ in false }?.counts == [:])
    }

    /// A hostile node can try writer generations until their hashes fall into the same bucket.
    @Test func `cannot be encoded if one hash bucket has too many logs`() {
        let lives = (1...UInt64(20_000)).lazy.filter { life in
            var writer = WireWriter()
            writer.author(Author(node: node, life: Life(life)))
            return Blake2b.hash(writer.bytes).array[0] < 8
        }.prefix(300)
        #expect(checkpoint(Array(lives)).summing(lives.map(log), salt: 5).encoded == nil)
    }
}
