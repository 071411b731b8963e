// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshDiscovery
@testable import MeshEngine
import MeshLink
import MeshMembership
import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// A revocation is a signed document that expels a server, for example a stolen one. `own` and
/// `peer` are in one site, and `centre` is the central server.
@Suite struct `An engine that learns of a revocation` {
    private let mesh: TestMesh
    private let own: Certificate
    private let peer: Certificate
    private let centre: Certificate

    init() throws {
        mesh = try TestMesh()
        own = mesh.identity("own").certificate
        peer = mesh.identity("peer").certificate
        centre = mesh.identity("centre", site: "hq", central: true).certificate
    }

    private func revocation(of certificate: Certificate) -> Revocation {
        Revocation(
            of: certificate.node, created: 1, reason: "", cutoffs: [], key: mesh.revoke,
            mesh: mesh.root.meshID)
    }

    @Test func `sends it to the revoked node, closes the link and never redials`() {
        var harness = EngineHarness(own)
        let (id, _) = harness.link(peer, dialled: true)
        let document = revocation(of: peer)
        let effects = harness.step(.revoked([document]))
        #expect(effects.sent.last?.message == .revocation(document.encoded))
        #expect(effects.closed == [id])
        _ = harness.step(.linkDown(id, reason: .transport("closed")))
        #expect(harness.engine.membership.member(peer.node)?.state == .revoked)
        let (newLink, reconnectEffects) = harness.link(peer, dialled: false)
        #expect(reconnectEffects.sent.map(\.message) == [.revocation(document.encoded)])
        #expect(reconnectEffects.closed == [newLink])
        #expect(harness.engine.peers.isEmpty)
        let onBeacon = harness.step(.beaconReceived(peer.node, Incarnation(2), address: "h:7374"))
        let dials = (onBeacon + harness.wait(120)).count {
            if case .dial = $0 { true } else { false }
        }
        #expect(dials == 0)
        #expect(harness.engine.membership.member(peer.node)?.state == .revoked)
    }

    @Test func `informs its peers and refuses all links if it is the revoked node`() throws {
        let seed = try #require(Address(host: "10.9.9.9", port: 7374))
        var harness = EngineHarness(own, seeds: [seed])
        let (id, _) = harness.link(peer, dialled: true)
        let document = revocation(of: own)
        let received = harness.step(.message(id, LinkMessage.revocation(document.encoded).encoded))
        #expect(
            received.contains {
                if case .store(.verifyRevocation(id, document.encoded)) = $0 { true } else { false }
            })
        let revocationEffects = harness.step(.revoked([document]))
        #expect(revocationEffects.sent.map(\.message) == [.revocation(document.encoded)])
        #expect(revocationEffects.closed == [id])
        _ = harness.step(.linkDown(id, reason: .transport("closed")))
        let laterEffects = harness.wait(60)
        #expect(!laterEffects.contains { if case .beacon = $0 { true } else { false } })
        // It dials occasionally, because a newer root document may withdraw the revocation.
        func dials(_ effects: [Effect]) -> Int {
            effects.count { if case .dial = $0 { true } else { false } }
        }
        #expect(dials(laterEffects) == 1)
        _ = harness.step(.dialFailed(address: seed, DialFailure(.unreachable, "nobody answers")))
        #expect(dials(harness.wait(400)) == 0)
        #expect(dials(harness.wait(400)) == 1)
        let (centreLink, effects) = harness.link(centre, dialled: false)
        #expect(effects.sent.map(\.message) == [.revocation(document.encoded)])
        #expect(effects.closed == [centreLink])
    }

    @Test func `waits ten minutes between dials of a seed that leads to the revoked node`() {
        var harness = EngineHarness(own, seeds: ["h:7374"])
        _ = harness.step(.revoked([revocation(of: peer)]))
        #expect((1...3).contains(harness.countDials(peer, seconds: 550)))
        #expect((1...2).contains(harness.countDials(peer, seconds: 600)))
    }

    @Test func `sends it on a new link to a server of the revoked node's site`() {
        var harness = EngineHarness(centre)
        let restoreEffects = harness.step(.knownNodes([KnownNode(peer)]))
        #expect(restoreEffects.closed.isEmpty)
        let document = revocation(of: peer)
        _ = harness.step(.revoked([document]))
        let (_, effects) = harness.link(own, dialled: false)
        #expect(effects.sent.first?.message == .revocation(document.encoded))
        let other = mesh.identity("other", site: "s2").certificate
        let (_, otherSiteEffects) = harness.link(other, dialled: false)
        #expect(!otherSiteEffects.sent.contains { $0.message == .revocation(document.encoded) })
    }

    @Test(arguments: [Presence.Status.alive, .stopped])
    func `keeps a replaced host left across a restart, until it is heard`(
        status: Presence.Status
    ) throws {
        let key = TestMesh.key(9, 9)
        let (old, new) = (mesh.identity("a", key: key).certificate, mesh.identity("a").certificate)
        func presence(incarnation: UInt64, _ status: Presence.Status) -> Input {
            var host = Membership(
                .init(key: key, mesh: EngineHarness.mesh, site: "s1", isCentral: false),
                incarnation: Incarnation(incarnation), port: 7374, seed: 1,
                now: Instant(nanoseconds: 0))
            host.declare(status: status)
            return .message(
                LinkID(1), LinkMessage.gossip([.presence(host.presence, address: nil)]).encoded)
        }
        func saved(by effects: [Effect]) -> [[UInt8]?] {
            effects.reduce(into: []) {
                if case .store(.saveSilence(old.node, let bytes)) = $1 { $0.append(bytes) }
            }
        }
        var harness = EngineHarness(own)
        _ = harness.link(peer, dialled: true)
        _ = harness.step(.knownNodes([KnownNode(old)]))
        _ = harness.step(presence(incarnation: 1, status))
        _ = harness.step(.knownNodes([KnownNode(new)]))
        let stored: [[UInt8]?] = saved(by: harness.step(.revoked([revocation(of: new)])))
        try #require(stored.count == 1)

        harness = EngineHarness(own)
        _ = harness.step(.revoked([revocation(of: new)]))
        _ = harness.step(.knownNodes([KnownNode(new), KnownNode(old, silence: stored[0])]))
        _ = harness.link(peer, dialled: true)
        #expect(saved(by: harness.step(presence(incarnation: 1, status))).isEmpty)
        #expect(harness.engine.membership.member(old.node)?.state == .left)
        #expect(saved(by: harness.step(presence(incarnation: 2, .alive))) == [nil])
        #expect(harness.engine.membership.member(old.node)?.state == .alive)
    }

    @Test func `verifies a limited number of revocations per peer`() {
        var limits = EngineLimits()
        limits.revocationsPerLink = 2
        var harness = EngineHarness(own, limits: limits)
        let (id, _) = harness.link(centre, dialled: false)
        let bytes = LinkMessage.revocation([1, 2, 3]).encoded
        let verifications = (0..<5).map { _ in
            harness.step(.message(id, bytes)).count {
                if case .store(.verifyRevocation) = $0 { true } else { false }
            }
        }
        #expect(verifications == [1, 1, 0, 0, 0])
        #expect(harness.engine.counters[.revocationOverLimit] == 3)
        // Three invalid revocations close the link.
        let closed = (0..<3).flatMap { _ in
            harness.step(.revocationVerified(id, isValid: false)).closed
        }
        #expect(closed == [id])
    }
}
