// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshDiscovery
import MeshIdentity
import MeshLink
import MeshMembership
import MeshTesting
import MeshTrust
import Testing

@testable import MeshEngine

/// A site's seed address may be a load balancer in front of several central servers, and its LAN
/// may have no multicast. These tests check that its servers still reach a working central server,
/// and learn each other's addresses through the centre.
@Suite struct SeedRouteTests {
    private let mesh: TestMesh
    private let seed: Address = "h:7374"

    init() throws { mesh = try TestMesh() }

    private func presence(_ server: DataDirectory.Identity, _ wan: Presence.WAN) -> [UInt8] {
        let presence = Presence(
            key: server.nodeKey, mesh: EngineHarness.mesh,
            version: .init(incarnation: 1, counter: 1),
            status: .alive, wan: wan, priority: 9, port: 7374)
        return LinkMessage.gossip([.presence(presence, address: nil)]).encoded
    }

    @Test(arguments: [Presence.WAN.linked, .broken])
    func `a site redials its seed only while the server behind it is broken`(wan: Presence.WAN) {
        let first = mesh.identity("one", site: "hq", central: true)
        let second = mesh.identity("two", site: "hq", central: true)
        var harness = EngineHarness(
            mesh.identity("own", key: EngineHarness.key).certificate, seeds: [seed])
        _ = harness.step(.knownNodes([KnownNode(second.certificate)]))
        let (link, _) = harness.link(first.certificate, dialled: true)
        var dialSeconds: [Int] = []
        for second in 1...120 {
            _ = harness.step(.message(link, presence(first, wan)))
            for case .dial(let address, let avoided) in harness.wait(1) {
                #expect(address == seed && avoided == [first.certificate.node])
                _ = harness.step(.dialAvoided(seed, first.certificate.node))
                dialSeconds.append(second)
            }
        }
        // The first redials come quickly, and later ones back off.
        #expect(
            wan == .broken
                ? dialSeconds.count { $0 < 28 } >= 4 && dialSeconds.count < 25 : dialSeconds.isEmpty
        )
    }

    @Test(arguments: [false, true])
    func `a central server keeps an incoming link until its gateway has one`(dialled: Bool) {
        let gateway = mesh.identity("gateway", site: "hq", central: true)
        let shop: Certificate = mesh.identity("shop").certificate
        var harness = EngineHarness(
            mesh.identity("own", site: "hq", central: true, key: EngineHarness.key).certificate)
        // The gateway is the server that keeps a site's links to other sites. This server is not
        // the gateway, so it closes a link to the site at once if it has dialled that link itself.
        let (gatewayLink, _) = harness.link(gateway.certificate, dialled: false)
        _ = harness.step(.message(gatewayLink, presence(gateway, .linked)))
        let (shopLink, _) = harness.link(shop, dialled: dialled)
        #expect(harness.wait(0.2).closed == (dialled ? [shopLink] : []))
        // The gateway announces that it reaches the site, which makes the incoming link redundant.
        let vouch = Vouch(
            key: gateway.nodeKey, mesh: EngineHarness.mesh,
            version: .init(incarnation: 1, counter: 1),
            subject: shop.node, .reachable)
        _ = harness.step(.message(gatewayLink, LinkMessage.gossip([.vouch(vouch)]).encoded))
        #expect(harness.wait(0.2).closed == [shopLink])
    }

    @Test func `the centre passes a server's own addresses to its site and to no other`() {
        var harness = EngineHarness(mesh.identity("own", site: "hq", central: true).certificate)
        let servers: [Certificate] = [
            mesh.identity("a"), mesh.identity("b"), mesh.identity("c", site: "s2"),
            mesh.identity("d", site: "hq", central: true),
        ].map(\.certificate)
        let links: [LinkID] = servers.map { harness.link($0, dialled: false).0 }
        let message: [UInt8] = LinkMessage.addresses(servers[0].node, ["10.0.0.1:7374"]).encoded
        let recipients: [[LinkID]] = links.map {
            harness.step(.message($0, message)).sent.map(\.id)
        }
        // The addresses of "a" arrive on each link in turn. From "a" itself they go to its
        // neighbour "b" and the central server "d", and from "d" only to "b". The other two servers
        // may not speak for "a".
        #expect(recipients == [[links[1], links[3]], [], [], [links[1]]])
    }

    @Test func `a server announces its addresses and dials the allowed ones of a neighbour`() throws
    {
        let own: Certificate = mesh.identity("own", key: EngineHarness.key).certificate
        var harness = EngineHarness(own)
        _ = harness.step(.mayDial([try #require(IPNetwork("10.0.0.0/8"))]))
        _ = harness.step(.listening(hosts: ["10.0.0.1"]))
        let centre: Certificate = mesh.identity("centre", site: "hq", central: true).certificate
        let (link, effects) = harness.link(centre, dialled: true)
        #expect(effects.sent.map(\.message).contains(.addresses(own.node, ["10.0.0.1:7374"])))
        let message = LinkMessage.addresses(
            mesh.identity("b").certificate.node,
            ["10.0.0.1:7374", "10.0.0.2:7374", "192.0.2.1:7374"])
        _ = harness.step(.message(link, message.encoded))
        // The first address is this server's own, and the third is outside the allowed network.
        #expect(harness.wait(3).dialled == ["10.0.0.2:7374"])
    }

    @Test(arguments: ["10.0.0.1", "10.0.0.9"])
    func `a site is on the LAN only if it connects from its own address`(source: String) {
        var harness = EngineHarness(mesh.identity("own", site: "hq", central: true).certificate)
        let shop: Certificate = mesh.identity("shop").certificate
        let (link, _) = harness.link(shop, dialled: false, host: source)
        _ = harness.step(
            .message(link, LinkMessage.addresses(shop.node, ["10.0.0.1:7374"]).encoded))
        #expect(harness.engine.peers.map(\.origin.isLocal) == [source == "10.0.0.1"])
    }

    @Test(arguments: [false, true])
    func `a server repeats its addresses while a neighbour is unlinked`(hasNeighbour: Bool) {
        let own: Certificate = mesh.identity("own", key: EngineHarness.key).certificate
        var harness = EngineHarness(own, seeds: [seed])
        _ = harness.step(.listening(hosts: ["10.0.0.1"]))
        if hasNeighbour {
            _ = harness.step(.knownNodes([KnownNode(mesh.identity("b").certificate)]))
        }
        _ = harness.link(mesh.identity("c", site: "hq", central: true).certificate, dialled: true)
        let message = LinkMessage.addresses(own.node, ["10.0.0.1:7374"])
        let count: Int = harness.wait(15).sent.count { $0.message == message }
        #expect(count == (hasNeighbour ? 1 : 0))
    }

    @Test func `two hundred sites behind one address link within 30 s while a host floods`() {
        var slots = HandshakeSlots(capacity: 64, rootTransfersMax: 0)
        var now = Instant(nanoseconds: 0)
        var unlinkedSites: [Int: DialPlan] = [:]
        for site in 0..<200 {
            unlinkedSites[site] = DialPlan(
                own: TestMesh.bytes(1, 1), seeds: [seed], tuning: DialPlan.Tuning(),
                entropy: SeededGenerator(seed: UInt64(site)), now: now)
        }
        var number: UInt64 = 0
        // Each pass is one second, which is also the time of a handshake.
        for _ in 0..<30 {
            repeat { number += 1 } while slots.admit(number, from: "flood") != .refused
            var admitted: [UInt64] = []
            for site in 0..<200 where unlinkedSites[site]?.takeDue(now: now, linked: []) == [seed] {
                number += 1
                if slots.admit(number, from: "balancer") == .refused {
                    unlinkedSites[site]?.failed(seed, DialFailure(.unreachable, "closed"), now: now)
                } else {
                    admitted.append(number)
                    unlinkedSites[site] = nil
                }
            }
            // The balancer gets at most half of the 64 handshake slots.
            #expect(admitted.count <= 32)
            for connection in admitted { slots.release(connection) }
            now = now.advanced(by: .seconds(1))
        }
        #expect(unlinkedSites.isEmpty)
    }
}
