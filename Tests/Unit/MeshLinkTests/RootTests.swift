// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshLink
internal import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// The root document is the mesh's trust anchor. A key rotation creates a new version, with an
/// allowlist of the signatures by retired keys that remain valid.
@Suite struct `A link between two versions of the root document` {
    /// The allowlist entries that keep both ends' certificates valid.
    private func listed(_ mesh: TestMesh) -> [Digest] {
        let other = TestMesh.copy(of: mesh)
        return [other.identity("a"), other.identity("b", site: "s2")].map {
            Honours.name(of: $0.certificate.ticket.body, for: .ticket)
        }
    }

    @Test(arguments: [false, true])
    func `transfers the newer document instead of being established`(dialled: Bool) throws {
        let mesh = try TestMesh()
        let new = try mesh.rotated(enrol: [TestMesh.key(90, 1)])
        var pair = Pair(mesh, roots: dialled ? (mesh.root, new) : (new, mesh.root))
        try pair.run()
        #expect(pair.established == 0)
        #expect((dialled ? pair.taken.dialler : pair.taken.listener) == new)
        #expect((dialled ? pair.taken.listener : pair.taken.dialler) == nil)
        #expect((dialled ? pair.ended.dialler : pair.ended.listener) == .rootWasTaken(2))
        #expect((dialled ? pair.ended.listener : pair.ended.dialler) == .rootIsOlder(1))
    }

    private func entries(_ count: Int) -> [Digest] {
        (0..<count).map { Blake2b.hash(Array("\($0)".utf8)) }
    }

    @Test(arguments: [(16_384, 3), (40_000, 4)] as [(Int, UInt8)])
    func `sends a long allowlist to a peer that supports it`(count: Int, wire: UInt8) throws {
        let (mesh, list) = (try TestMesh(), entries(count + 1))
        let new = try mesh.rotated(enrol: [TestMesh.key(90, 1)], honours: list.dropLast())
        var pair = Pair(mesh, roots: (mesh.root, new), versions: (1...wire, 1...4))
        try pair.run()
        let received = pair.taken.dialler
        let taken = try #require(received)
        #expect(list.filter { !taken.honours.contains($0) } == [list[count]])
    }

    @Test func `names a peer that is too old for the allowlist`() throws {
        let mesh = try TestMesh()
        let new = try mesh.rotated(
            enrol: [TestMesh.key(90, 1)], honours: listed(mesh) + entries(16_383))
        var pair = Pair(mesh, roots: (mesh.root, new), versions: (1...3, 1...4))
        #expect(throws: LinkError.self) { try pair.run() }
        #expect(pair.ended.listener == .rootTooLarge(peer: "s1/a", program: "9"))
    }

    @Test func `refuses a forked document before its allowlist has arrived`() throws {
        let mesh = try TestMesh()
        let fork = try mesh.rotated(enrol: [TestMesh.key(90, 2)]).next(
            created: 1, threshold: 2, roots: mesh.roots.map(\.publicKey.id),
            enrol: [TestMesh.key(90, 3).publicKey.id], revoke: [], honours: Honours(entries(8000)),
            signers: mesh.roots)
        var pair = Pair(mesh, roots: (try mesh.rotated(enrol: [TestMesh.key(90, 1)]), fork))
        var byteCount = 0
        #expect(throws: LinkError.root("it is not a successor of this server's version")) {
            try pair.run { _, bytes in byteCount += bytes.count }
        }
        #expect(byteCount < 80_000)
    }

    @Test func `validates certificates against the document if both ends have the same`() throws {
        let mesh = try TestMesh()
        let stands = try mesh.rotated(enrol: [TestMesh.key(90, 1)], honours: listed(mesh))
        var pair = Pair(mesh, roots: (stands, stands))
        try pair.run()
        #expect(pair.established == 2)
        let retired = try mesh.rotated(enrol: [TestMesh.key(90, 1)])
        pair = Pair(mesh, roots: (retired, retired))
        #expect(throws: LinkError.certificate("\(TrustError.retiredEnrolKey)")) { try pair.run() }
    }

    @Test func `sends the allowlist to a peer that has the document without it`() throws {
        let mesh = try TestMesh()
        let whole = try mesh.rotated(enrol: [TestMesh.key(90, 1)], honours: listed(mesh))
        let alone = try RootDocument(decoding: whole.encoded)
        #expect(!alone.isWhole)
        var pair = Pair(mesh, roots: (alone, whole))
        try pair.run()
        #expect(pair.taken.dialler == whole)
        #expect(pair.established == 0)
    }

    @Test func `refuses a document that is not a successor of its own`() throws {
        let mesh = try TestMesh()
        let mine = try mesh.rotated(enrol: [TestMesh.key(90, 1)])
        let fork = try mesh.rotated(enrol: [TestMesh.key(90, 2)]).next(
            created: 1, threshold: 2, roots: mesh.roots.map(\.publicKey.id),
            enrol: [TestMesh.key(90, 3).publicKey.id], revoke: [], honours: Honours([]),
            signers: mesh.roots)
        var pair = Pair(mesh, roots: (mine, fork))
        #expect(throws: LinkError.root("it is not a successor of this server's version")) {
            try pair.run()
        }
        #expect(pair.taken.dialler == nil)
    }

    @Test func `fails if the documents have the same version but differ`() throws {
        let mesh = try TestMesh()
        var pair = Pair(
            mesh,
            roots: (
                try mesh.rotated(enrol: [TestMesh.key(90, 1)], honours: listed(mesh)),
                try mesh.rotated(enrol: [TestMesh.key(90, 2)], honours: listed(mesh))
            ))
        #expect(throws: LinkError.root("its version 2 differs from this server's")) {
            try pair.run()
        }
    }

    @Test func `refuses a document that was modified in transit`() throws {
        let mesh = try TestMesh()
        let new = try mesh.rotated(enrol: [TestMesh.key(90, 1)])
        var pair = Pair(mesh, roots: (mesh.root, new))
        #expect(throws: LinkError.badFrame) {
            try pair.run { number, bytes in if number == 5 { bytes[40] ^= 1 } }
        }
        #expect(pair.taken.dialler == nil)
    }
}

@Suite struct `A link between two epochs of the mesh secret` {
    private let mesh: TestMesh

    init() throws { mesh = try TestMesh() }

    private func secrets(_ changes: [(UInt32, UInt8)]) -> MeshSecrets {
        MeshSecrets(
            mesh.secret,
            changes: changes.map { epoch, value in
                SecretDocument(
                    MeshSecret(epoch: epoch, value: TestMesh.bytes(70, value)), key: mesh.enrol,
                    mesh: mesh.root.meshID)
            })
    }

    /// Runs a handshake, and returns the epoch that each end reports for the link.
    private func epochs(
        _ dialling: MeshSecrets, _ listening: MeshSecrets, back: Int = 0
    ) throws(LinkError) -> [UInt32] {
        let (a, b) = (mesh.identity("a"), mesh.identity("b", site: "s2"))
        func end(_ identity: DataDirectory.Identity, _ secrets: MeshSecrets, _ dials: Bool)
            -> LinkMachine
        {
            LinkMachine(
                identity: LinkIdentity(
                    certificate: identity.certificate, key: identity.linkKey,
                    root: identity.root, secrets: secrets, version: "9"),
                isInitiator: dials, expecting: nil,
                ephemeral: AgreementKey(secret: TestMesh.bytes(50, dials ? 1 : 2)),
                epochsBack: back)
        }
        var dialler = end(a, dialling, true)
        var listener = end(b, listening, false)
        var (toListener, toDialler, found): ([UInt8], [UInt8], [UInt32]) = (
            dialler.opening(), [], []
        )
        func carry(_ events: [LinkMachine.Event], _ bytes: inout [UInt8]) {
            for event in events {
                if case .send(let more) = event { bytes += more }
                if case .established(let peer) = event { found.append(peer.epoch) }
            }
        }
        while !toListener.isEmpty || !toDialler.isEmpty {
            let (right, left) = (toListener, toDialler)
            (toListener, toDialler) = ([], [])
            if !right.isEmpty { carry(try listener.receive(right), &toDialler) }
            if !left.isEmpty { carry(try dialler.receive(left), &toListener) }
        }
        return found
    }

    @Test func `uses the newest epoch that both have, whichever end dials`() throws {
        let (old, new) = (secrets([]), secrets([(2, 2), (3, 3)]))
        #expect(try epochs(old, new) == [1, 1])
        #expect(try epochs(new, old) == [1, 1])
        #expect(try epochs(new, new) == [3, 3])
        #expect(try epochs(secrets([(2, 2)]), new) == [2, 2])
    }

    @Test func `falls back to an earlier epoch if the newest secrets differ`() throws {
        let (one, other) = (secrets([(2, 2)]), secrets([(2, 9)]))
        #expect(throws: LinkError.handshake(.notAuthentic)) { try epochs(one, other) }
        let address = try #require(Address(host: "10.0.0.1", port: 7374))
        var choice = EpochChoice()
        #expect(choice.back(address, of: 2) == 0)
        choice.ended(address, .turnedAway)
        #expect(choice.back(address, of: 2) == 1)
        #expect(try epochs(one, other, back: 1) == [1, 1])
        choice.ended(address, .turnedAway)
        #expect(choice.back(address, of: 2) == 0)
        choice.ended(address, .turnedAway)
        choice.ended(address, nil)
        #expect(choice.back(address, of: 2) == 0)
    }
}
