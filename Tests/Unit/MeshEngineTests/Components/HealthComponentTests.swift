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

/// Tests clock checks and health reports without an engine. The fixture `f` is a server of the site
/// s1, and hq is the centre. Clocks are in milliseconds, so 601_000 is ten minutes ahead of 1000.
@Suite struct `The health components` {
    private let f: Fixture

    init() throws { f = try Fixture() }

    @Test func `serve the centre's time to a neighbour if the own clock is wrong`() {
        let (neighbour, centre) = (f.link(), f.link(site: "hq"))
        var keepAlive = KeepAlive(limits: EngineLimits(), tuning: f.tuning)
        var clock = ClockMonitor()
        keepAlive.add(centre, now: f.now)
        clock.read(wall: 1000, links: f.links, keepAlive: &keepAlive, now: f.now, &f.out)
        keepAlive.receive(clock: 601_000, ours: 1000, on: centre.id)
        clock.evaluate(
            links: f.links, keepAlive: &keepAlive, membership: f.membership, now: f.now, &f.out)
        let sent = f.effects().sent
        #expect(sent.map(\.id) == [neighbour.id, centre.id])
        #expect(sent.map(\.message) == [.clock(601_000), .clock(1000)])
    }

    @Test func `do not take a new gateway's own clock for the centre's`() {
        let key = TestMesh.key(9, 9)
        let gateway = f.link(key: key)
        f.admit(gateway)
        var keepAlive = KeepAlive(limits: EngineLimits(), tuning: f.tuning)
        var clock = ClockMonitor()
        keepAlive.add(gateway, now: f.now)
        clock.read(wall: 1000, links: f.links, keepAlive: &keepAlive, now: f.now, &f.out)
        func check(afterReceiving time: UInt64? = nil) -> Bool {
            if let time {
                clock.receive(time, on: gateway, &keepAlive, in: f.membership, now: f.now)
            }
            clock.evaluate(
                links: f.links, keepAlive: &keepAlive, membership: f.membership, now: f.now, &f.out)
            return keepAlive.check(
                gateway, membership: &f.membership, random: &f.random, now: f.now, &f.out
            ).map {
                keepAlive.receive(
                    pong: $0, on: gateway, membership: &f.membership, now: f.now, &f.out)
            } != nil
        }
        #expect(check(afterReceiving: 601_000), "a new link is pinged")
        var other = Membership(
            Membership.Identity(key: key, mesh: EngineHarness.mesh, site: "s1", isCentral: false),
            incarnation: Incarnation(1), port: 7374, seed: 1, now: f.now)
        other.declare(wan: .linked)
        f.membership.receiveRumour(
            .presence(other.presence, address: nil), from: gateway.node, f.now)
        #expect([check(), check()] == [true, false], "the new gateway is asked once")
        #expect(clock.host.verdict.error == nil && clock.host.verdict.decidingRank == nil)
        _ = check(afterReceiving: 1000)
        #expect(clock.host.verdict.status == .confirmed)
        #expect(clock.host.verdict.decidingRank == .relay)
    }

    @Test func `serve no time from when the centre is linked until it has answered`() {
        let neighbour = f.link()
        var keepAlive = KeepAlive(limits: EngineLimits(), tuning: f.tuning)
        var clock = ClockMonitor()
        keepAlive.add(neighbour, now: f.now)
        clock.read(wall: 1000, links: f.links, keepAlive: &keepAlive, now: f.now, &f.out)
        keepAlive.receive(clock: 601_000, ours: 1000, on: neighbour.id)
        f.advance(HostClock.checkTimeout)
        func evaluate() -> [LinkMessage] {
            clock.evaluate(
                links: f.links, keepAlive: &keepAlive, membership: f.membership, now: f.now, &f.out)
            return f.messages(to: neighbour)
        }
        #expect(evaluate().isEmpty && clock.host.verdict.status == .disputed(.seconds(600)))
        let centre = f.link(site: "hq")
        clock.add(centre, links: f.links, now: f.now, &f.out)
        clock.sendTime(to: neighbour, now: f.now, &f.out)
        #expect(evaluate().isEmpty)
        // The link fails. The server's own time follows once the neighbour has been told of that.
        _ = f.links.remove(centre.id)
        #expect([evaluate(), evaluate()] == [[], [.clock(16_000)]])
    }

    @Test(arguments: [0, 60])
    func `withhold a centre's disputed time until a second site settles it`(after seconds: Int) {
        let centre = f.mesh.identity("c", site: "hq", central: true).certificate
        f.links = LinkTable(own: centre, limits: EngineLimits())
        var keepAlive = KeepAlive(limits: EngineLimits(), tuning: f.tuning)
        var clock = ClockMonitor()
        clock.read(wall: 1000, links: f.links, keepAlive: &keepAlive, now: f.now, &f.out)
        let now = f.now.advanced(by: .seconds(seconds))
        clock.evaluate(
            links: f.links, keepAlive: &keepAlive, membership: f.membership, now: now, &f.out)
        func timesServed(afterLinkFrom site: String) -> [LinkMessage] {
            let link = f.link(site: site)
            keepAlive.add(link, now: now)
            clock.sendTime(to: link, now: now, &f.out)
            #expect(f.effects().sent.isEmpty)
            keepAlive.receive(clock: 601_000, ours: 1000, on: link.id)
            clock.evaluate(
                links: f.links, keepAlive: &keepAlive, membership: f.membership, now: now, &f.out)
            _ = f.effects()
            clock.sendTime(to: link, now: now, &f.out)
            return f.effects().sent.map(\.message)
        }
        // Both sites are ten minutes ahead of the centre. One site cannot outvote the centre's
        // clock, but two can, and the centre then serves their time.
        #expect(timesServed(afterLinkFrom: "s1") == [])
        #expect(timesServed(afterLinkFrom: "s2") == [.clock(601_000 + UInt64(seconds) * 1000)])
    }

    /// The centre may withhold its time while it waits for a second site to confirm it, so a site
    /// must wait for longer than the centre does.
    @Test func `wait 30 seconds for a linked centre's time before giving up the clock check`() {
        var keepAlive = KeepAlive(limits: EngineLimits(), tuning: f.tuning)
        var clock = ClockMonitor()
        clock.read(wall: 1000, links: f.links, keepAlive: &keepAlive, now: f.now, &f.out)
        _ = f.link(site: "hq")
        for (seconds, status) in [(29, ClockStatus.unchecked), (30, .unconfirmed)] {
            let now = f.now.advanced(by: .seconds(seconds))
            clock.evaluate(
                links: f.links, keepAlive: &keepAlive, membership: f.membership, now: now, &f.out)
            #expect(clock.reading(now: now)?.status == status)
        }
    }

    @Test func `report a stalled disk without counts from the store`() {
        var check = SelfCheck(tuning: f.tuning)
        check.host.diskCondition = .stalled
        let plan = DialPlan(
            own: f.own.node, seeds: [], tuning: DialPlan.Tuning(), entropy: f.random, now: f.now)
        let content = check.content(
            unsent: nil, centre: .unknown, clock: HostClock(), plan: plan, links: f.links,
            membership: f.membership, now: f.now)
        #expect(check.isReportDue && content.healthCodes == [.diskStalled] && !content.isComplete)
    }

    @Test func `flood an authentic report once, and a forged one never`() throws {
        let key = TestMesh.key(9, 9)
        let (author, other) = (f.link(key: key), f.link())
        for link in f.links.sorted { f.admit(link) }
        var gossip = ReportGossip(own: f.own.node, now: f.now)
        func receive(signedFor mesh: MeshID) throws -> [LinkID] {
            let report = ServerReport(
                key: key, mesh: mesh, version: .init(incarnation: 1, counter: 1), .init())
            try gossip.receive(
                report.encoded, age: 0, isMetered: false, on: author, links: f.links,
                keepAlive: KeepAlive(limits: EngineLimits(), tuning: f.tuning),
                membership: f.membership, now: f.now, &f.out)
            return f.effects().sent.map(\.id)
        }
        #expect(throws: PeerFault.forgery(.reports)) {
            try receive(signedFor: TestMesh.bytes(1, 2))
        }
        #expect(try receive(signedFor: EngineHarness.mesh) == [other.id])
        #expect(try receive(signedFor: EngineHarness.mesh) == [])
    }
}
