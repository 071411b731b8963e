// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshDiscovery
import MeshIdentity
import MeshLink
import MeshMembership
import MeshTesting
import MeshTrust
import Testing

@testable import MeshEngine

/// Tests, without an engine, the components that open, monitor and close links. The fixture `f` is
/// a server of the site s1. Its links go to that site by default; hq is the centre.
@Suite struct `The link components` {
    private let f: Fixture

    init() throws { f = try Fixture() }

    @Test(arguments: [false, true])
    func `keep the link that the lower node dialled`(oldIsDialled: Bool) {
        let old = f.link(dialled: oldIsDialled)
        let admission = f.links.makeRoom(
            for: LinkID(9), peer: old.certificate, origin: f.origin(dialled: !oldIsDialled), &f.out)
        let keepsOld = (f.own.node < old.node) == oldIsDialled
        #expect(admission == (keepsOld ? .rejected : .replaces(old.id)))
        #expect(f.effects().closed == [keepsOld ? LinkID(9) : old.id])
    }

    @Test func `report the first forgery with its sender and cause`() {
        let link = f.link()
        f.links.punish(link.id, for: .forgery(.reports), now: f.now, &f.out)
        guard case .log(.forgery(let sender, _, let cause), _)? = f.effects().first else {
            Issue.record("nothing was logged")
            return
        }
        #expect(sender.node == link.node)
        #expect(cause == "a health report has a wrong signature")
    }

    @Test func `close a link at the third forgery`() {
        let link = f.link()
        let closed = (0..<3).map { _ in
            f.links.punish(link.id, for: .forgery(.records), now: f.now, &f.out)
            return f.effects().closed
        }
        #expect(closed == [[], [], [link.id]])
    }

    @Test(arguments: [false, true])
    func `close a link whose ping stays unanswered`(answers: Bool) throws {
        let link = f.link()
        var keepAlive = KeepAlive(limits: EngineLimits(), tuning: f.tuning)
        func check() -> UInt64? {
            keepAlive.check(
                link, membership: &f.membership, random: &f.random, now: f.now, &f.out)
        }
        keepAlive.add(link, now: f.now)
        f.advance(.seconds(1))
        let ping = try #require(check())
        if answers {
            keepAlive.receive(pong: ping, on: link, membership: &f.membership, now: f.now, &f.out)
        }
        f.advance(f.tuning.sameSiteTimeout + .seconds(1))
        _ = check()
        #expect(f.effects().closed == (answers ? [] : [link.id]))
    }

    private func dialler() -> Dialler {
        let plan = DialPlan(
            own: f.own.node, seeds: [], tuning: DialPlan.Tuning(), entropy: f.random, now: f.now)
        return Dialler(
            own: f.own, plan: plan, seeds: SeedSelection(configured: [], proven: []),
            limits: EngineLimits(), tuning: f.tuning)
    }

    @Test(arguments: [false, true])
    func `dial the centre unless the gateway does`(hasGateway: Bool) throws {
        let (centre, address) = (f.link(site: "hq"), "centre:7374" as Address)
        f.admit(centre)
        _ = f.links.remove(centre.id)
        var dialler = dialler()
        dialler.restore(centre.node, at: address, now: f.now)
        f.advance(.seconds(5))
        dialler.dial(
            Dialler.WANPolicy(reliesOnGateway: hasGateway), links: f.links,
            membership: f.membership,
            isRevoked: { _ in false }, now: f.now, &f.out)
        #expect(f.effects().dialled == (hasGateway ? [] : [address]))
    }

    @Test func `announce an uplink until the store fails`() {
        _ = f.link(site: "hq")
        let keepAlive = KeepAlive(limits: EngineLimits(), tuning: f.tuning)
        var gateway = GatewayRole()
        gateway.announce(f.links, keepAlive, to: &f.membership, plan: dialler().plan, now: f.now)
        #expect(f.membership.presence.wan == .linked)
        gateway.storeFailed(now: f.now)
        gateway.announce(f.links, keepAlive, to: &f.membership, plan: dialler().plan, now: f.now)
        #expect(f.membership.presence.wan == .broken)
    }

    @Test func `tell the neighbours of a saturated uplink every two seconds`() {
        let (neighbour, _) = (f.link(), f.link(site: "hq"))
        var gateway = GatewayRole()
        let notified = (0..<3).map { _ in
            gateway.signalBusyWAN(links: f.links, now: f.now, &f.out)
            f.advance(.seconds(1))
            return f.effects().sent.map(\.id)
        }
        #expect(notified == [[neighbour.id], [], [neighbour.id]])
    }

    @Test(arguments: [false, true])
    func `refer a site to other central servers while draining`(isDraining: Bool) {
        let centre = f.mesh.identity("a", site: "hq", central: true).certificate
        var enrolment = Enrolment(own: centre, limits: EngineLimits(), tuning: f.tuning)
        let isReferred = MeshEngine.ShardTopology(own: centre).referIfMisplaced(
            LinkID(1), peer: f.own, isDraining: isDraining, enrolment: &enrolment, now: f.now,
            &f.out)
        #expect(isReferred == isDraining)
        #expect(f.effects().closed == (isDraining ? [LinkID(1)] : []))
    }
}
