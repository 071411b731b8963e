// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
@testable import MeshEngine
import MeshLink
import MeshStore
import MeshTesting
import MeshTrust
import Testing

private let key: Bytes32 = TestMesh.bytes(5, 5)
private let keyID = StorageCipher.keyID(of: key)

/// A server that encrypts its records does not keep the key on its disk. It deposits the key with
/// peers, and fetches it at each start. The three suites test the owner, the peer and the fetch. In
/// the harness, only the host "h" is on the LAN.
@Suite struct `A server whose records are encrypted` {
    private let mesh: TestMesh
    private let own: Certificate
    private let neighbour: Certificate
    private let remote: Certificate
    private let centre: Certificate

    init() throws {
        mesh = try TestMesh()
        own = mesh.identity("own").certificate
        neighbour = mesh.identity("near").certificate
        remote = mesh.identity("far", site: "s2").certificate
        centre = mesh.identity("centre", site: "hq", central: true).certificate
    }

    private func savedHolders(_ effects: [Effect]) -> [Address?] {
        effects.compactMap { if case .saveKeyHolder(let at) = $0 { .some(at) } else { nil } }
    }

    @Test func `escrows its key only with neighbours and the centre`() {
        var harness = EngineHarness(own)
        _ = harness.step(.encrypted(under: StorageCipher(key)))
        let receipt = LinkMessage.deposited(keyID).encoded
        for (peer, isCentre) in [(neighbour, false), (centre, true)] {
            let (id, effects) = harness.link(peer, dialled: true)
            #expect(effects.sent.map(\.message).contains(.deposit(key)))
            #expect(savedHolders(harness.step(.message(id, receipt))) == ["h:7374"])
            #expect(savedHolders(harness.step(.message(id, receipt))) == [])
            #expect(harness.engine.keyHolders?.isWithCentre == isCentre)
        }
        let (id, effects) = harness.link(remote, dialled: true)
        #expect(!effects.sent.map(\.message).contains(.deposit(key)))
        // A receipt for another key is ignored.
        _ = harness.step(.message(id, LinkMessage.deposited(TestMesh.bytes(1, 1)).encoded))
        #expect(harness.engine.keyHolders?.count == 2)
        #expect(harness.engine.counters[.escrowReceiptUnsolicited] == 1)
        // A holder's new address is saved.
        let (newLink, _) = harness.link(neighbour, dialled: true, host: "g")
        #expect(savedHolders(harness.step(.message(newLink, receipt))) == ["g:7374"])
    }

    @Test func `also sends its key over links that were already up`() {
        var harness = EngineHarness(own)
        let (id, effects) = harness.link(neighbour, dialled: true)
        #expect(!effects.sent.contains { if case .deposit = $0.message { true } else { false } })
        #expect(harness.engine.keyHolders == nil)
        let later = harness.step(.encrypted(under: StorageCipher(key)))
        #expect(later.sent.map(\.id) == [id])
        #expect(later.sent.map(\.message) == [.deposit(key)])
    }
}

@Suite struct `A server that holds keys in escrow` {
    private let mesh: TestMesh
    private let own: Certificate
    private let neighbour: Certificate
    private let remote: Certificate

    init() throws {
        mesh = try TestMesh()
        own = mesh.identity("centre", site: "s1", central: true).certificate
        neighbour = mesh.identity("near").certificate
        remote = mesh.identity("far", site: "s2").certificate
    }

    /// Requests a key over a new link, has the store find `stored`, and returns the responses.
    private func requestKey(
        _ harness: inout EngineHarness, _ certificate: Certificate, _ host: String,
        key stored: Bytes32? = key
    ) -> [LinkMessage] {
        let (id, _) = harness.link(certificate, dialled: false, host: host)
        let effects = harness.step(.message(id, LinkMessage.wantKey(keyID).encoded))
        let looksUp = effects.contains {
            if case .store(.findEscrowedKey(id, certificate.node, keyID)) = $0 {
                true
            } else {
                false
            }
        }
        #expect(looksUp)
        return harness.step(.escrowedKeyFound(id, stored)).sent.map(\.message)
    }

    @Test func `confirms a key once it is stored, and limits the requests per link`() {
        var harness = EngineHarness(own)
        let (id, _) = harness.link(remote, dialled: false)
        let effects = harness.step(.message(id, LinkMessage.deposit(key).encoded))
        let isSaved = effects.contains {
            if case .store(.escrowKey(id, remote.node, key)) = $0 { true } else { false }
        }
        #expect(isSaved)
        #expect(effects.sent.isEmpty)
        #expect(harness.step(.keyEscrowed(id, keyID)).sent.map(\.message) == [.deposited(keyID)])
        #expect(harness.step(.keyEscrowed(id, nil)).sent.isEmpty)
        for _ in 0..<9 { _ = harness.step(.message(id, LinkMessage.deposit(key).encoded)) }
        #expect(harness.engine.counters[.escrowRefused] == 10 - UInt64(EscrowState.perLinkMax))
        for _ in 0..<9 { _ = harness.step(.message(id, LinkMessage.wantKey(keyID).encoded)) }
        #expect(
            harness.engine.counters[.keyRequestsOverLimit] == 9 - UInt64(EscrowState.perLinkMax))
    }

    @Test func `refuses another site's key unless it is central`() {
        var harness = EngineHarness(mesh.identity("till").certificate)
        let (id, _) = harness.link(remote, dialled: false)
        #expect(harness.step(.message(id, LinkMessage.deposit(key).encoded)).isEmpty)
        #expect(harness.engine.counters[.escrowRefused] == 1)
    }

    @Test func `releases a key at once to a neighbour on the LAN, but not through a tunnel`() {
        var harness = EngineHarness(own)
        #expect(requestKey(&harness, neighbour, "h") == [.key(key)])
        #expect(requestKey(&harness, neighbour, "h", key: nil) == [.noKey(.notInEscrow)])
        #expect(harness.engine.lockedServers(harness.now).isEmpty)
        #expect(requestKey(&harness, neighbour, "vpn") == [.noKey(.needsApproval)])
        #expect(requestKey(&harness, remote, "h") == [.noKey(.needsApproval)])
        #expect(harness.engine.lockedServers(harness.now).count == 2)
    }

    @Test
    func `releases a key to another site once per unlock, to that host, until the timeout`() {
        var harness = EngineHarness(own)
        #expect(requestKey(&harness, remote, "shop") == [.noKey(.needsApproval)])
        #expect(requestKey(&harness, remote, "thief") == [.noKey(.needsApproval)])
        #expect(harness.engine.lockedServers(harness.now).map(\.host) == ["shop", "thief"])
        _ = harness.step(.unlock(remote.node, host: "shop"))
        // The unlock applies only to that server at that host, and only to one request.
        #expect(requestKey(&harness, remote, "thief") == [.noKey(.needsApproval)])
        #expect(requestKey(&harness, neighbour, "shop") == [.noKey(.needsApproval)])
        #expect(requestKey(&harness, remote, "shop") == [.key(key)])
        #expect(harness.engine.lockedServers(harness.now).map(\.certificate) == [neighbour])
        #expect(requestKey(&harness, remote, "shop") == [.noKey(.needsApproval)])
        _ = harness.step(.unlock(remote.node, host: "shop"))
        harness.now = harness.now.advanced(by: EscrowState.timeout)
        // The second unlock has expired unused.
        #expect(requestKey(&harness, remote, "shop") == [.noKey(.needsApproval)])
    }

    @Test func `does not list a server as locked if it lacks that server's key`() {
        var harness = EngineHarness(own)
        #expect(requestKey(&harness, remote, "shop", key: nil) == [.noKey(.notInEscrow)])
        #expect(harness.engine.lockedServers(harness.now).isEmpty)
    }
}

@Suite struct `A search for a key` {
    private let mesh: TestMesh
    private let own: Certificate
    private let neighbour: Certificate
    private let remote: Certificate
    private let now = Instant(nanoseconds: 0)
    private let id = LinkID(1)

    init() throws {
        mesh = try TestMesh()
        own = mesh.identity("own").certificate
        neighbour = mesh.identity("near").certificate
        remote = mesh.identity("far", site: "s2").certificate
    }

    private func search(_ goal: KeySearch.Goal, own certificate: Certificate? = nil) -> KeySearch {
        KeySearch(
            goal, own: certificate ?? own, root: mesh.root, addresses: ["a:1", "b:1"], now: now)
    }

    @Test func `redials all candidates, and evicts the least recently seen`() {
        var search = search(.key(keyID))
        search.addCandidate(at: "c:1", now: now)
        #expect(search.tick(now) == [.dial("a:1"), .dial("b:1"), .dial("c:1")])
        #expect(search.tick(now.advanced(by: .seconds(1))).isEmpty)
        #expect(search.tick(now.advanced(by: KeySearch.dialInterval)).count == 3)
        for number in 0..<200 as Range<UInt16> {
            let later = now.advanced(by: .seconds(20))
            search.addCandidate(at: Address(host: "d", port: 1000 + number)!, now: later)
        }
        search.addCandidate(at: "e:1", now: now.advanced(by: .seconds(30)))
        let dials = search.tick(now.advanced(by: .seconds(60)))
        // The two initial addresses are never evicted.
        #expect(dials.count == 2 + KeySearch.candidatesMax)
        #expect(dials.contains(.dial("a:1")) && dials.contains(.dial("e:1")))
        #expect(!dials.contains(.dial("c:1")))
    }

    @Test func `accepts only the key with the right hash, from an eligible peer`() {
        var search = search(.key(keyID))
        #expect(search.linkUp(LinkID(2), remote, now: now) == [.close(LinkID(2))])
        #expect(search.linkUp(id, neighbour, now: now) == [.send(id, .wantKey(keyID))])
        let invalid = LinkMessage.key(TestMesh.bytes(1, 1)).encoded
        #expect(search.receive(id, invalid).isEmpty)
        #expect(search.receive(id, [1, 2]).isEmpty)
        #expect(search.receive(LinkID(2), LinkMessage.key(key).encoded).isEmpty)
        #expect(search.receive(id, LinkMessage.deposited(keyID).encoded).isEmpty)
        let effects = search.receive(id, LinkMessage.key(key).encoded)
        #expect(effects == [.found(key), .send(id, .goodbye), .close(id)])
        #expect(search.tick(now.advanced(by: .seconds(60))).isEmpty)
    }

    @Test func `by a new server ends once a peer has stored the key`() {
        var search = search(.escrow(of: key))
        #expect(search.linkUp(id, neighbour, now: now) == [.send(id, .deposit(key))])
        #expect(search.receive(id, LinkMessage.deposited(TestMesh.bytes(1, 1)).encoded).isEmpty)
        #expect(search.receive(id, LinkMessage.key(key).encoded).isEmpty)
        #expect(search.receive(id, LinkMessage.deposited(keyID).encoded).first == .found(key))
    }

    @Test func `continues after a refusal or timeout, and reports a refusal once`() {
        var search = search(.key(keyID))
        let refusal = LinkMessage.noKey(.needsApproval)
        let closingEffects: [KeySearch.Effect] = [.send(id, .goodbye), .close(id)]
        _ = search.linkUp(id, neighbour, now: now)
        let effects = search.receive(id, refusal.encoded)
        #expect(effects == [.note(.refused(.needsApproval, by: "s1/near"))] + closingEffects)
        search.linkDown(id)
        _ = search.linkUp(id, neighbour, now: now)
        #expect(search.receive(id, refusal.encoded) == closingEffects)
        #expect(search.tick(now.advanced(by: .seconds(9))).contains(.close(id)))
    }

    private func revocation(of certificate: Certificate) -> [UInt8] {
        let document = Revocation(
            of: certificate.node, created: 1, reason: "stolen", cutoffs: [], key: mesh.revoke,
            mesh: mesh.root.meshID)
        return LinkMessage.revocation(document.encoded).encoded
    }

    @Test func `ignores revoked peers, and reports the server's own revocation`() {
        var search = search(.escrow(of: key))
        let thief = mesh.identity("thief").certificate
        _ = search.linkUp(LinkID(2), thief, now: now)
        _ = search.linkUp(id, neighbour, now: now)
        #expect(search.receive(id, LinkMessage.revocation([1]).encoded).isEmpty)
        #expect(search.receive(id, revocation(of: thief)) == [.close(LinkID(2))])
        #expect(search.receive(LinkID(2), LinkMessage.deposited(keyID).encoded).isEmpty)
        #expect(search.linkUp(LinkID(3), thief, now: now) == [.close(LinkID(3))])
        #expect(search.receive(id, revocation(of: own)) == [.note(.revoked(reason: "stolen"))])
    }

    @Test func `by an unapproved server first accepts its approval from any peer`() {
        let unapproved = mesh.identity("box", needsApproval: true).certificate
        let approved = unapproved.approved(by: mesh.enrol, in: mesh.root.meshID)
        let other = mesh.identity("box", needsApproval: true).certificate
            .approved(by: mesh.enrol, in: mesh.root.meshID)
        var search = search(.escrow(of: key), own: unapproved)
        #expect(search.linkUp(id, remote, now: now).isEmpty)
        #expect(search.receive(id, LinkMessage.deposited(keyID).encoded).isEmpty)
        for invalid in [other.encoded, unapproved.encoded, [7]] {
            #expect(search.receive(id, LinkMessage.certificate(invalid).encoded).isEmpty)
        }
        let effects = search.receive(id, LinkMessage.certificate(approved.encoded).encoded)
        #expect(effects == [.enrol(approved)])
    }
}
