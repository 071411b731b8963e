// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshIdentity
import MeshLink
import MeshTesting
import MeshTrust
import Testing

@testable import MeshEngine

/// Tests, without an engine, the components that admit peers and guard their escrowed storage keys.
/// The fixture `f` is a server of the site s1. An enrolment ticket may admit only one node.
@Suite struct `The trust components` {
    private let f: Fixture

    init() throws { f = try Fixture() }

    @Test func `expel a revoked peer, and reject its next connection`() {
        let link = f.link()
        let revocation = Revocation(
            of: link.node, created: 1, reason: "", cutoffs: [], key: f.mesh.revoke,
            mesh: f.mesh.root.meshID)
        var roster = Roster(own: f.own, limits: EngineLimits())
        #expect(!roster.rejectIfRevoked(link.id, peer: link.certificate, &f.out))
        roster.apply(revocation, links: f.links, membership: &f.membership, now: f.now, &f.out)
        #expect(f.effects().closed == [link.id])
        #expect(roster.rejectIfRevoked(link.id, peer: link.certificate, &f.out))
        #expect(f.messages(to: link) == [.revocation(revocation.encoded)])
    }

    @Test func `reject the second node that uses a ticket`() {
        let first = f.mesh.identity("a").certificate
        let second = f.mesh.identity("a", serial: first.ticket.serial).certificate
        var roster = Roster(own: f.own, limits: EngineLimits())
        let rejected = [first, second].map {
            roster.rejectIfTicketUsed(LinkID(1), peer: $0, &f.out)
        }
        #expect(rejected == [false, true])
        #expect(roster.reusedTickets.map(\.second) == [second])
    }

    @Test func `list an unapproved server, and close its connection after the timeout`() {
        let peer = f.mesh.identity("a", needsApproval: true).certificate
        var enrolment = Enrolment(own: f.own, limits: EngineLimits(), tuning: f.tuning)
        _ = enrolment.takeIfUnapproved(
            LinkID(1), peer: peer, origin: f.origin(), now: f.now, &f.out)
        enrolment.closeExpired(now: f.now, &f.out)
        #expect(f.effects().closed.isEmpty)
        #expect(enrolment.approvals.waiting(f.now).map(\.certificate) == [peer])
        f.advance(f.tuning.enrolmentTimeout + .seconds(1))
        enrolment.closeExpired(now: f.now, &f.out)
        #expect(f.effects().closed == [LinkID(1)])
    }

    @Test func `verify only as many certificates as were expected`() {
        let link = f.link()
        var credentials = CredentialExchange(limits: EngineLimits())
        credentials.add(link, &f.out)
        // A new link may send two certificates, and the peer's own was the first. Of three more,
        // one is therefore verified (the second effect) and two are ignored.
        for _ in 0..<3 { credentials.receive(certificate: [1], on: link.id, &f.out) }
        #expect(f.effects().count == 2 && f.out.counters[.certificateUnasked] == 2)
    }

    @Test func `return a key to a server outside the LAN only once per operator's unlock`() {
        let link = f.link()
        let key: Bytes32 = TestMesh.bytes(4, 4)
        var escrow = KeyEscrow()
        escrow.returnKey(key, for: link, now: f.now, &f.out)
        escrow.unlock(link.node, host: "h", now: f.now)
        for _ in 0..<2 { escrow.returnKey(key, for: link, now: f.now, &f.out) }
        #expect(
            f.messages(to: link) == [.noKey(.needsApproval), .key(key), .noKey(.needsApproval)])
    }
}
