// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Testing

private let prices = Scope("prices@site/s1")!

/// In a fork, an author signs two commits with overlapping sequence numbers. The lower hash wins.
@Suite struct `A fork of which one commit is no longer stored` {
    private let mesh: TestMesh
    private let centre: Store

    init() async throws {
        mesh = try TestMesh()
        centre = try await mesh.centre(["prices": .prices])
    }

    private func syncedStore(_ identity: DataDirectory.Identity) async throws -> Store {
        let store = try mesh.store(identity)
        #expect(try await store.reconcile(with: centre) != nil)
        return store
    }

    @Test(arguments: [1, 2])
    func `keeps a server's own records when their commit row is lost`(sequence: UInt64) async throws
    {
        let identity = mesh.identity("till")
        var server = try await syncedStore(identity)
        try await server.put(prices, "a", "only here")
        try await server.put(prices, "b", "only here")
        // Delete one commit's row (the table `batch` holds commits). Reopening with `memory` makes
        // the server continue the same log, as a resumed virtual machine would. A clone with the
        // same key then signs rival commits for the lost sequence number.
        let memory = server.resumedState
        server.close()
        try mesh.corrupt(
            identity,
            "DELETE FROM batch WHERE first = \(sequence) AND scope = (SELECT id FROM scope WHERE name = 'prices@site/s1')"
        )
        server = try mesh.store(identity, resumedState: memory)
        let clone = PeerWriter(identity, generation: memory.generation.value)
        // The hashes decide the fork, so try several rivals.
        for attempt in 0..<4 {
            let record = try clone.record("x", "from a copy \(attempt)")
            _ = try await server.receive(
                clone.fill([clone.commit(prices, [record], first: sequence)]))
        }
        for key in ["a", "b"] { #expect(try server.values(prices, key) == ["only here"]) }
        try server.scrubAll()
        #expect(try await server.reconcile(with: centre) != nil)
        for key in ["a", "b"] { #expect(try centre.values(prices, key) == ["only here"]) }
    }

    @Test func `converges although the losing commit ended the log and was trimmed`()
        async throws
    {
        let (forker, reader) = (
            PeerWriter(mesh.identity("liar")), PeerWriter(mesh.identity("reader"))
        )
        let identities = [mesh.identity("one"), mesh.identity("other")]
        var stores: [Store] = []
        for identity in identities { stores.append(try await syncedStore(identity)) }
        // `middle` (7 to 8) and `end` (8 to 9) overlap. Vary `middle` until it wins the fork.
        let start = forker.commit(prices, try (1...6).map { try forker.record("s/\($0)") })
        let end = forker.commit(prices, [try forker.record("k"), try forker.record("l")], first: 8)
        var middle = forker.commit(
            prices, [try forker.record("m"), try forker.record("n")], first: 7)
        var attempt = 0
        let meshID = mesh.root.meshID
        while end.header.id(in: meshID) < middle.header.id(in: meshID) {
            attempt += 1
            middle = forker.commit(
                prices, [try forker.record("m", "\(attempt)"), try forker.record("n")], first: 7)
        }
        for store in stores {
            for peer in [forker, reader] {
                try store.reader.certificates.add(peer.identity.certificate)
            }
            _ = try await store.receive(forker.run([start]))
        }
        // One store gets the loser and records that supersede it. The other gets the winner.
        _ = try await stores[0].receive(forker.run([end], after: 6))
        let newer = try ["k", "l"].map { try reader.record($0, "newer", seen: [forker.dot(9)]) }
        _ = try await stores[0].receive(reader.message(prices, newer))
        _ = try await stores[1].receive(forker.run([middle], after: 6))
        // Delete the superseded rows, as trimming would.
        stores[0].close()
        try mesh.corrupt(identities[0], "DELETE FROM batch WHERE first = 8")
        try mesh.corrupt(identities[0], "DELETE FROM record WHERE sequence IN (8, 9)")
        stores[0] = try mesh.store(identities[0])
        #expect(try await stores[0].reconcile(with: stores[1]) != nil)
        #expect(try stores[0].root(of: prices) == stores[1].root(of: prices))
        // Each store now has the other's records. "v" is the default value of a test record.
        #expect(try stores[0].values(prices, "n") == ["v"])
        #expect(try stores[1].values(prices, "k") == ["newer"])
    }
}
