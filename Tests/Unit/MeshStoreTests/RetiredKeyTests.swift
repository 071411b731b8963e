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

/// A new root document can retire the key that enrolled servers. Only the servers on its allowlist
/// remain members.
@Suite struct `A store after a key rotation` {
    private let mesh: TestMesh
    private let centre: DataDirectory.Identity
    private let honest: DataDirectory.Identity
    private let rogue: DataDirectory.Identity
    private let witness: DataDirectory.Identity

    /// Creates an honest server, a rogue server that was enrolled with a stolen key, and a witness
    /// that has the records of both. The honest server sets soup to 4, and the rogue overwrites it
    /// with 0 and adds tea.
    init() async throws {
        mesh = try TestMesh()
        let centre = try await mesh.centre(["prices": .prices])
        self.centre = centre.reader.identity
        (honest, rogue, witness) = (
            mesh.identity("honest"), mesh.identity("minted"), mesh.identity("witness")
        )
        let (honestStore, rogueStore, witnessStore) = (
            try mesh.store(honest), try mesh.store(rogue), try mesh.store(witness)
        )
        for store in [honestStore, rogueStore, witnessStore] {
            #expect(try await store.reconcile(with: centre) != nil)
        }
        try await honestStore.put(prices, "soup", "4")
        #expect(try await rogueStore.reconcile(with: honestStore) != nil)
        try await rogueStore.put(prices, "soup", "0")
        try await rogueStore.put(prices, "tea", "0")
        #expect(try await witnessStore.reconcile(with: honestStore) != nil)
        #expect(try await witnessStore.reconcile(with: rogueStore) != nil)
        #expect(try witnessStore.text(prices, "soup") == "0")
        for store in [honestStore, rogueStore, witnessStore, centre] { store.close() }
    }

    /// Restarts a node with another root document.
    private func restarted(
        _ identity: DataDirectory.Identity, by root: RootDocument
    ) throws -> Store {
        let store = try mesh.store(
            DataDirectory.Identity(
                root: root,
                certificate: try Certificate(
                    decoding: identity.certificate.encoded, root: root, waiving: .trustedKey),
                nodeKey: identity.nodeKey, linkKey: identity.linkKey, secrets: identity.secrets,
                seeds: []))
        try store.writer.revocations.applyRootDocument()
        store.writer.waitUntilIdle()
        return store
    }

    /// A root document with a new enrolment key, which allowlists the centre and the given servers.
    private func root(listing allowed: [DataDirectory.Identity]) throws -> RootDocument {
        try mesh.rotated(
            enrol: [TestMesh.key(90, 1)],
            allowlist: ([centre] + allowed).map {
                Allowlist.entry(of: $0.certificate.ticket.body, for: .ticket)
            })
    }

    @Test func `removes the records of unlisted servers, and restores what they superseded`()
        throws
    {
        let root = try root(listing: [honest, witness])
        let store = try restarted(witness, by: root)
        #expect(try store.text(prices, "soup") == "4")
        #expect(try store.text(prices, "tea") == nil)
        #expect(store.reader.revoked.contains(rogue.certificate.node))
        #expect(!store.reader.revoked.contains(honest.certificate.node))
        // The result survives a restart.
        store.close()
        let again = try restarted(witness, by: root)
        #expect(try again.text(prices, "soup") == "4")
        #expect(again.reader.revoked.contains(rogue.certificate.node))
    }

    @Test func `refuses further records of unlisted servers`() async throws {
        let root = try root(listing: [honest, witness])
        let store = try restarted(witness, by: root)
        let rogueStore = try mesh.store(rogue)
        let outcomes = try await store.writer.ingest(try rogueStore.allCommits(of: prices))
        #expect(!outcomes.isEmpty)
        #expect(try store.text(prices, "tea") == nil)
        #expect(throws: TrustError.retiredEnrolKey) {
            try Certificate(decoding: rogue.certificate.encoded, root: root)
        }
    }

    @Test func `removes no server while the allowlist is missing`() throws {
        let withAllowlist = try root(listing: [honest, witness])
        // The encoding holds only the allowlist's hash, so the decoded document lacks the list.
        let store = try restarted(witness, by: try RootDocument(decoding: withAllowlist.encoded))
        #expect(try store.text(prices, "soup") == "0")
        #expect(!store.reader.revoked.contains(honest.certificate.node))
        #expect(!store.reader.revoked.contains(rogue.certificate.node))
        store.close()
        let again = try restarted(witness, by: withAllowlist)
        #expect(try again.text(prices, "soup") == "4")
    }

    @Test func `does not remove a server because its certificate is corrupt`() throws {
        let all = [honest, rogue, witness]
        let node = honest.certificate.node
        // Corrupt the ticket's serial number, which the enrolment key has signed.
        try mesh.corrupt(
            witness,
            """
            UPDATE certificate SET bytes = CAST(substr(bytes, 1, 110) || x'ff' || substr(bytes, 112)
                AS BLOB) WHERE node = x'\(node)'
            """)
        let store = try restarted(witness, by: try root(listing: all))
        #expect(!store.reader.revoked.contains(node))
        #expect(
            try store.reader.readDigests { try $0.logs(of: prices) }.contains {
                $0.author.node == node
            }
        )
    }

    @Test func `republishes a valid revocation that an unlisted server had written`()
        async throws
    {
        let revokedNode: NodeID = TestMesh.bytes(5, 5)
        let revocation = Revocation(
            of: revokedNode, created: 1, reason: "", cutoffs: [], key: mesh.revoke,
            mesh: mesh.root.meshID)
        let (rogueStore, witnessStore) = (try mesh.store(rogue), try mesh.store(witness))
        _ = try await withCheckedThrowingContinuation { continuation in
            rogueStore.writer.revocations.add(revocation) { continuation.resume(with: $0) }
        }
        #expect(try await witnessStore.reconcile(with: rogueStore) != nil)
        #expect(witnessStore.reader.revoked.contains(revokedNode))
        witnessStore.close()
        let root = try root(listing: [honest, witness])
        let store = try restarted(witness, by: root)
        let authors = try store.reader.readDigests { try $0.logs(of: Revocation.scope) }.map(
            \.author.node)
        #expect(authors == [witness.certificate.node])
        let honestStore = try restarted(honest, by: root)
        #expect(try await honestStore.reconcile(with: store) != nil)
        #expect(honestStore.reader.revoked.contains(revokedNode))
    }

    @Test func `keeps all records of allowlisted servers`() throws {
        let store = try restarted(witness, by: try root(listing: [honest, rogue, witness]))
        #expect(try store.text(prices, "soup") == "0")
        #expect(try store.text(prices, "tea") == "0")
    }

    @Test func `keeps its records but refuses writes until it is allowlisted itself`()
        async throws
    {
        let unlisted = try root(listing: [witness])
        let store = try restarted(honest, by: unlisted)
        #expect(try store.text(prices, "soup") == "4")
        await #expect(throws: StoreError.refused(.revoked)) {
            try await store.put(prices, "cake", "3")
        }
        store.close()
        let later = try unlisted.next(
            created: 1, threshold: 2, roots: mesh.roots.map(\.publicKey.id),
            enrol: unlisted.enrolKeys, revoke: unlisted.revokeKeys,
            allowlist: Allowlist(
                [centre, honest, witness].map {
                    Allowlist.entry(of: $0.certificate.ticket.body, for: .ticket)
                }), signers: mesh.roots)
        let again = try restarted(honest, by: later)
        try await again.put(prices, "cake", "3")
        #expect(try again.text(prices, "soup") == "4")
    }

    @Test func `readmits a server that was revoked with a retired key`() async throws {
        let revocation = Revocation(
            of: honest.certificate.node, created: 1, reason: "by a thief of the revoke key",
            cutoffs: [], key: mesh.revoke, mesh: mesh.root.meshID)
        let before = try mesh.store(witness)
        let isNew = try await withCheckedThrowingContinuation { continuation in
            before.writer.revocations.add(revocation) { continuation.resume(with: $0) }
        }
        #expect(isNew)
        #expect(before.reader.revoked.contains(honest.certificate.node))
        before.close()
        let store = try restarted(witness, by: try mesh.rotated(revoke: [TestMesh.key(90, 1)]))
        #expect(!store.reader.revoked.contains(honest.certificate.node))
        #expect(try store.reader.allRevocations().isEmpty)
        // The server's records replicate again.
        let honestStore = try restarted(honest, by: try mesh.rotated(revoke: [TestMesh.key(90, 1)]))
        try await honestStore.put(prices, "cake", "3")
        #expect(try await store.reconcile(with: honestStore) != nil)
        #expect(try store.text(prices, "cake") == "3")
    }
}
