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

/// Each shard of the centre serves a range of hash slots. The site `s2` hashes to the slot 47ad,
/// and `s1` to 8fb4.
private let (lower, upper) = (SiteRange(0...0x7fff), SiteRange(0x8000...0xffff))

extension TestMesh {
    fileprivate func certificate(_ site: String, central: Bool = false) -> Certificate {
        identity("a", site: site, central: central).certificate
    }

    fileprivate func partition(_ site: String, _ range: SiteRange) -> Certificate {
        let role = ShardRole(
            centre: "hq", addresses: [Address("\(site):7374")].compactMap(\.self))
        return identity(
            "a", site: site, central: true,
            grants: Grant.partition(range, site: site, centre: "hq"),
            partition: role
        ).certificate
    }
}

/// A shard's certificate grants access only to the sites in its range of slots.
@Suite struct `A range grant` {
    let mesh: TestMesh

    init() throws { mesh = try TestMesh() }

    @Test func `uses the slots of the specification`() {
        #expect(["shop1", "shop2"].map(SiteRange.slot) == [0x75c3, 0x0485])
    }

    @Test func `covers shared scopes, its own sites and the centre`() throws {
        let certificate = try Certificate(
            decoding: mesh.partition("p2", upper).encoded, root: mesh.root)
        for audience in ["@all", "@group/north", "@site/s1", "@site/hq", "@site/p2"] {
            #expect(certificate.allows(.govern, try #require(Scope("a\(audience)"))))
        }
        #expect(!certificate.allows(.read, try #require(Scope("a@site/s2"))))
    }

    @Test func `includes narrower grants only`() {
        let (half, quarter) = (
            mesh.partition("p", upper), mesh.partition("p", SiteRange(0x8000...0xbfff))
        )
        let whole = mesh.certificate("hq", central: true)
        for (wide, narrow) in [(whole, half), (half, quarter), (half, mesh.certificate("s1"))] {
            #expect(wide.ticket.hasGrants(of: narrow.ticket))
            #expect(!narrow.ticket.hasGrants(of: wide.ticket))
        }
        #expect(!half.ticket.hasGrants(of: mesh.certificate("s2").ticket))
    }

    @Test func `divides without gaps, and parses only the canonical text of a range`() throws {
        let thirds = try #require(SiteRange.all.divided(into: 3))
        #expect(thirds.map(\.description) == ["0000-5554", "5555-aaa9", "aaaa-ffff"])
        #expect(SiteRange.all.isCovered(by: thirds.reversed()))
        #expect(!SiteRange.all.isCovered(by: [thirds[0], thirds[2]]))
        #expect(SiteRange(4...5).divided(into: 3) == nil)
        #expect(SiteRange("8000-ffff") == upper)
        for text in ["8000-7fff", "0-7fff", "8000-FFFF", "8000--ffff", "8000"] {
            #expect(SiteRange(text) == nil)
        }
    }
}

/// The original centre `hq` serves all sites, and is being split into `p1`, which serves s2, and
/// `p2`, which serves s1. A site that dials the wrong one is referred to the right one.
@Suite struct `Partitions` {
    let mesh: TestMesh
    let hq: Certificate
    let p1: Certificate
    let p2: Certificate

    init() throws {
        mesh = try TestMesh()
        hq = mesh.certificate("hq", central: true)
        (p1, p2) = (mesh.partition("p1", lower), mesh.partition("p2", upper))
    }

    private func referrals(_ effects: [Effect]) -> [[UInt8]] {
        effects.sent.flatMap { sent -> [[UInt8]] in
            guard case .referral(let list) = sent.message else { return [] }
            return list
        }
    }

    @Test func `assign each slot to the oldest central server that covers it`() {
        let tickets = Dictionary(uniqueKeysWithValues: [hq, p1, p2].map { ($0.node, $0.ticket) })
        func owners(without gone: Certificate...) -> [String] {
            ShardMap(tickets) { !gone.map(\.node).contains($0) }.ownedRanges
                .map { "\($0.range) \($0.owner ?? "-")" }
        }
        #expect(owners() == ["0000-ffff hq"])
        #expect(owners(without: hq) == ["0000-7fff p1", "8000-ffff p2"])
        #expect(owners(without: hq, p1) == ["0000-7fff -", "8000-ffff p2"])
        #expect(!ShardMap(tickets) { $0 == hq.node }.isSharded)
    }

    @Test func `refer a site outside their range to at most eight servers`() {
        var harness = EngineHarness(p1)
        _ = harness.step(.knownNodes([KnownNode(p2)]))
        let (id, effects) = harness.link(mesh.certificate("s1"), dialled: false)
        #expect(referrals(effects) == [p2.encoded] && effects.closed == [id])
        #expect(harness.link(mesh.certificate("s2"), dialled: false).1.closed.isEmpty)
        _ = harness.step(.knownNodes((3...12).map { KnownNode(mesh.partition("p\($0)", upper)) }))
        #expect(referrals(harness.link(mesh.certificate("s1"), dialled: false).1).count == 8)
    }

    @Test func `are dialled after a referral, whatever mesh.networks allows`() {
        var harness = EngineHarness(mesh.certificate("s1"))
        _ = harness.step(.mayDial([]))
        let (id, _) = harness.link(p1, dialled: true)
        #expect(harness.engine.peers.isEmpty)
        #expect(
            harness.step(.message(id, LinkMessage.referral([p2.encoded]).encoded)).closed == [id])
        _ = harness.step(.certificateVerified(id, p2))
        #expect(harness.wait(2).dialled == ["p2:7374"])
    }

    @Test func `do not take over a site that is linked to an older partition`() {
        var harness = EngineHarness(mesh.certificate("s1"))
        _ = harness.link(hq, dialled: true)
        _ = harness.step(.knownNodes([KnownNode(p1), KnownNode(p2)]))
        #expect(harness.wait(2).dialled.isEmpty)
        let (id, _) = harness.link(p2, dialled: false)
        #expect(harness.wait(0.2).closed == [id])
    }

    /// A server drains before it leaves the mesh, unless the departure is cancelled.
    @Test func `send their sites away while they drain, and take them back if they stay`() {
        var harness = EngineHarness(hq)
        let shop = mesh.certificate("s1")
        _ = harness.link(p2, dialled: false)
        let (id, _) = harness.link(shop, dialled: false)
        let effects = harness.step(.drain)
        #expect(effects.closed == [id] && referrals(effects) == [p2.encoded])
        #expect(!harness.link(shop, dialled: false).1.closed.isEmpty)
        _ = harness.step(.cancelDeparture)
        #expect(harness.link(shop, dialled: false).1.closed.isEmpty)
    }

    @Test func `receive membership gossip only about the sites in their range`() {
        var harness = EngineHarness(hq)
        let shop = mesh.certificate("s1")
        _ = harness.step(.knownNodes([p1, p2, shop].map { KnownNode($0) }))
        let membership = harness.engine.membership
        #expect(membership.mayKnow(p2.node, about: shop.node))
        #expect(!membership.mayKnow(p1.node, about: shop.node))
    }
}
