// SPDX-License-Identifier: Apache-2.0

import MeshCore
@testable import MeshEngine
import MeshLink
import MeshMembership
import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// An enrolment ticket admits one server, so a second user means that it was copied. `first` and
/// `second` are different nodes with the same ticket, and `own` is a server that meets both.
@Suite struct `A reused enrolment ticket` {
    private let mesh: TestMesh
    private let own: Certificate
    private let first: Certificate
    private let second: Certificate

    init() throws {
        mesh = try TestMesh()
        own = mesh.identity("own").certificate
        first = mesh.identity("till").certificate
        second = mesh.identity("till", serial: first.ticket.serial).certificate
    }

    private func revocation(of certificate: Certificate, keepsTicket: Bool = false) -> Revocation {
        Revocation(
            of: certificate.node, created: 1, reason: "", cutoffs: [],
            serials: keepsTicket ? [] : [certificate.ticket.serial], key: mesh.revoke,
            mesh: mesh.root.meshID)
    }

    @Test func `admits only the first server, and is reported to the second and the operator`() {
        for isFirstHigher in [false, true] {
            let (first, second) = isFirstHigher ? (second, first) : (first, second)
            var harness = EngineHarness(own)
            _ = harness.link(first, dialled: false)
            let (id, effects) = harness.link(second, dialled: false)
            #expect(effects.sent.map(\.message) == [.certificate(first.encoded)])
            #expect(effects.closed == [id])
            let reuse = TicketReuse(first: first, second: second)
            #expect(harness.engine.reusedTickets == [reuse])
            #expect(harness.engine.membership.member(second.node) == nil)
            #expect(harness.engine.membership.member(first.node)?.state == .alive)
            let logEntries = effects.filter {
                if case .log(.ticketUsedTwice(reuse), _) = $0 { true } else { false }
            }
            #expect(logEntries.count == 1)
            let (_, reconnectEffects) = harness.link(second, dialled: false)
            #expect(reconnectEffects.closed.count == 1)
            // The reuse is counted once, but each rejected link is counted.
            #expect(harness.engine.counters[.ticketUsedTwice] == 1)
            #expect(harness.engine.counters[.linkTicketUsed] == 2)
        }
    }

    @Test func `is detected from stored certificates after a restart`() {
        var harness = EngineHarness(own)
        _ = harness.step(.knownNodes([KnownNode(second), KnownNode(first)]))
        // `second` was restored first, so it counts as the ticket's first user.
        let (id, effects) = harness.link(first, dialled: false)
        #expect(effects.closed == [id])
        #expect(harness.engine.reusedTickets == [TicketReuse(first: second, second: first)])
    }

    @Test func `admits neither server nor a later one once it is revoked`() {
        var harness = EngineHarness(own)
        let (id, _) = harness.link(first, dialled: false)
        _ = harness.link(second, dialled: false)
        let document = revocation(of: second)
        let effects = harness.step(.revoked([document]))
        #expect(effects.sent.map(\.message) == [.revocation(document.encoded)])
        #expect(effects.closed == [id])
        #expect(harness.engine.reusedTickets == [])
        let third = mesh.identity("till", serial: first.ticket.serial).certificate
        let (thirdLink, rejection) = harness.link(third, dialled: false)
        #expect(rejection.sent.map(\.message) == [.revocation(document.encoded)])
        #expect(rejection.closed == [thirdLink])
        #expect(harness.engine.membership.member(third.node) == nil)
    }

    @Test func `admits the other server if a revocation names one and spares the ticket`() {
        for isFirst in [true, false] {
            var harness = EngineHarness(own)
            let (id, _) = harness.link(first, dialled: false)
            _ = harness.link(second, dialled: false)
            let document = revocation(of: isFirst ? first : second, keepsTicket: true)
            let effects = harness.step(.revoked([document]))
            #expect(effects.closed == (isFirst ? [id] : []))
            #expect(harness.engine.reusedTickets == [])
            let survivor = isFirst ? second : first
            if isFirst { #expect(harness.link(survivor, dialled: false).1.closed == []) }
            #expect(harness.engine.membership.member(survivor.node)?.state == .alive)
            // The result is the same after a restart, whichever node is restored first.
            var restartedHarness = EngineHarness(own)
            _ = restartedHarness.step(.revoked([document]))
            _ = restartedHarness.step(.knownNodes([KnownNode(first), KnownNode(second)]))
            #expect(restartedHarness.link(survivor, dialled: false).1.closed == [])
        }
    }

    @Test func `is detected among a server's earlier tickets`() {
        let key = TestMesh.key(45, 4)
        let old = mesh.identity("old", key: key).certificate
        let new = mesh.identity("new", key: key).certificate
        var harness = EngineHarness(own)
        _ = harness.step(.knownNodes([KnownNode(new, earlier: [old])]))
        let thief = mesh.identity("old", serial: old.ticket.serial).certificate
        #expect(harness.link(thief, dialled: false).1.closed.count == 1)
    }

    @Test func `that is revoked lets its first user join again with a new ticket`() {
        let key = TestMesh.key(46, 4)
        let old = mesh.identity("old", key: key).certificate
        let new = mesh.identity("new", key: key).certificate
        let thief = mesh.identity("old", serial: old.ticket.serial).certificate
        var harness = EngineHarness(own)
        let (id, _) = harness.link(old, dialled: false)
        #expect(harness.step(.revoked([revocation(of: thief)])).closed == [id])
        #expect(harness.engine.membership.member(old.node)?.state == .revoked)
        _ = harness.step(.linkDown(id, reason: .transport("closed")))
        #expect(harness.link(new, dialled: false).1.closed == [])
        #expect(harness.engine.membership.member(new.node)?.state == .alive)
    }

    @Test func `that is revoked rejects new nodes without storing anything about them`() {
        var harness = EngineHarness(own)
        _ = harness.step(.revoked([revocation(of: second)]))
        for _ in 0..<50 {
            let newNode = mesh.identity("till", serial: first.ticket.serial).certificate
            #expect(harness.link(newNode, dialled: false).1.closed.count == 1)
        }
        #expect(harness.engine.roster.revocations.count == 1)
        #expect(harness.engine.membership.members.isEmpty)
    }

    @Test func `makes peers back off from dialling the rejected server`() {
        var harness = EngineHarness(own)
        _ = harness.link(first, dialled: false)
        var effects = harness.step(.beaconReceived(second.node, Incarnation(1), address: "h:7374"))
        var count = 0
        for tick in 0..<60 {
            for _ in effects.dialled {
                count += 1
                _ = harness.link(second, dialled: true)
            }
            effects = harness.wait(2)
            if tick.isMultiple(of: 2) {
                effects += harness.step(
                    .beaconReceived(second.node, Incarnation(1), address: "h:7374"))
            }
        }
        // Beacons kept arriving for two minutes, but the dials back off.
        #expect((1...20).contains(count))
    }

    @Test func `that is revoked does not affect a server with a later ticket`() {
        let key = TestMesh.key(44, 4)
        let old = mesh.identity("old", key: key).certificate
        let new = mesh.identity("new", key: key).certificate
        var harness = EngineHarness(own)
        _ = harness.step(.knownNodes([KnownNode(old)]))
        let (id, _) = harness.link(new, dialled: false)
        let thief = mesh.identity("old", serial: old.ticket.serial).certificate
        let effects = harness.step(.revoked([revocation(of: thief)]))
        #expect(!effects.closed.contains(id))
        #expect(harness.engine.membership.member(new.node)?.state == .alive)
    }

    @Test func `that is revoked makes its first user close its links too`() {
        var harness = EngineHarness(first)
        let (id, _) = harness.link(own, dialled: false)
        let document = revocation(of: second)
        let effects = harness.step(.revoked([document]))
        #expect(effects.closed == [id])
        let isRevoked = harness.engine.isRevoked
        #expect(isRevoked)
    }

    @Test func `makes the rejected server back off once it learns of the reuse`() {
        func dials(_ isInformed: Bool) -> Int {
            var harness = EngineHarness(second)
            var count = 0
            var effects = harness.step(.beaconReceived(own.node, Incarnation(1), address: "h:7374"))
            for _ in 0..<30 {
                for _ in effects.dialled {
                    count += 1
                    let (id, _) = harness.link(own, dialled: true)
                    if isInformed { _ = harness.step(.certificateVerified(id, first)) }
                    _ = harness.step(.linkDown(id, reason: .transport("closed")))
                }
                effects = harness.wait(2)
            }
            return count
        }
        let (informed, uninformed) = (dials(true), dials(false))
        #expect(informed > 0)
        #expect(informed * 3 < uninformed)
    }
}
