// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshLink
import MeshMembership
import MeshReplication
import MeshTesting
import MeshTrust
import Testing

@testable import MeshEngine

/// Tests, without an engine, the components that establish which other servers store a write. The
/// fixture `f` is a server of the site s1. Its links go to that site by default; hq is the centre.
@Suite struct `The durability components` {
    private let f: Fixture

    init() throws { f = try Fixture() }

    @Test(arguments: [false, true])
    func `request the centre's ack directly, or else through a neighbour`(hasUplink: Bool) throws {
        let neighbour = f.link()
        let target = hasUplink ? f.link(site: "hq") : neighbour
        let message = try f.mesh.message(f.own)
        var acknowledger = Acknowledger(own: f.own, mesh: EngineHarness.mesh, seed: 1)
        acknowledger.didCommit(message)
        let write = AckTracker.PendingWrite(
            number: 1,
            parts: [
                .init(scope: message.scope, ownCommit: Dot(author: message.author, sequence: 1))
            ], since: f.now, level: .central,
            deadline: f.now.advanced(by: .seconds(5)))
        acknowledger.wait(for: write, links: f.links, now: f.now, &f.out)
        let sent = f.effects().sent
        let request = AckRequest(message.log, through: 1, hasUplink ? .receiver : .remote)
        #expect(
            sent.map(\.id) == [target.id] && sent.map(\.message) == [.ackRequest(request.encoded)])
    }

    @Test(arguments: [false, true])
    func `acknowledge a commit once it is stored, unless leaving`(isDeparting: Bool) throws {
        let link = f.link()
        let message = try f.mesh.message(link.certificate)
        var responder = AckResponder(identity: f.membership.identity)
        try responder.receive(
            request: AckRequest(message.log, through: 1, .receiver).encoded, on: link,
            isStoring: false, isRevoked: false, isDeparting: isDeparting, links: f.links,
            membership: f.membership, &f.out)
        #expect(f.messages(to: link).isEmpty)
        var outcome = IngestOutcome()
        (outcome.frontier, outcome.hasAdvanced, outcome.commit) = (1, true, .zero)
        responder.didStore(message, outcome: outcome, isDeparting: isDeparting, &f.out)
        #expect(f.messages(to: link).count == (isDeparting ? 0 : 1))
    }

    @Test(arguments: ["hq", "s2"])
    func `pass on confirmations of the centre, and of no other site`(site: String) throws {
        let (neighbour, sender) = (f.link(), f.link(site: site))
        let log = try f.mesh.message(f.own, in: Scope("menu@all")!).log
        var delivery = DeliveryTracker()
        delivery.extend(log, to: 3, own: f.own, now: f.now)
        let confirmed = delivery.receive(
            [log: 3], on: sender, seen: SeenLogs(limit: 1), links: f.links, isLargeSite: false,
            &f.out)
        #expect(confirmed == (site == "hq" ? [log] : []))
        #expect(f.messages(to: neighbour) == (site == "hq" ? [.delivered([log: 3])] : []))
    }

    @Test(arguments: [false, true])
    func `hand a leaving server's data only to a peer that stays`(peerDeparts: Bool) throws {
        var replicator = Replicator(limits: EngineLimits(), tuning: f.tuning)
        var departure = Departure()
        departure.handOver(
            [Scope("prices@site/s1")!], isForced: false, deadline: f.now, links: f.links,
            replicator: &replicator, &f.out)
        let link = f.link()
        f.links.setDeparting(link.id, peerDeparts)
        departure.provenInSync(with: try #require(f.links[link.id]), own: f.own, &f.out)
        departure.tick(links: f.links, now: f.now, &f.out)
        let results = f.effects().compactMap {
            if case .handedOver(let end) = $0 { end } else { nil }
        }
        #expect(results == [peerDeparts ? .refused : .to(link.node)])
    }
}
