// SPDX-License-Identifier: Apache-2.0

import MeshCore
@testable import MeshEngine
import MeshLink
import MeshMembership
import MeshStore
import MeshTesting
import MeshTrust
import Testing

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

    private func revocation(of card: Certificate, keepsTicket: Bool = false) -> Revocation {
        Revocation(
            of: card.node, created: 1, reason: "", cuts: [],
            serials: keepsTicket ? [] : [card.ticket.serial], key: mesh.revoke,
            mesh: mesh.root.meshID)
    }

    @Test func `admits only the first server, and is reported to the second and the operator`() {
        for isFirstHigher in [false, true] {
            let (first, second) = isFirstHigher ? (second, first) : (first, second)
            var bench = Bench(own)
            _ = bench.link(first, dialled: false)
            let (id, effects) = bench.link(second, dialled: false)
            #expect(effects.sent.map(\.message) == [.certificate(first.encoded)])
            #expect(effects.closed == [id])
            let double = TicketDouble(first: first, second: second)
            #expect(bench.engine.doubles == [double])
            #expect(bench.engine.membership.member(second.node) == nil)
            #expect(bench.engine.membership.member(first.node)?.state == .alive)
            let notes = effects.filter {
                if case .note(.ticketUsedTwice(double), _) = $0 { true } else { false }
            }
            #expect(notes.count == 1)
            let (_, again) = bench.link(second, dialled: false)
            #expect(again.closed.count == 1)
            #expect(bench.engine.counters[.ticketUsedTwice] == 1)
            #expect(bench.engine.counters[.linkTicketUsed] == 2)
        }
    }

    @Test func `is detected from stored certificates after a restart`() {
        var bench = Bench(own)
        _ = bench.give(.known([KnownNode(second), KnownNode(first)]))
        let (id, effects) = bench.link(first, dialled: false)
        #expect(effects.closed == [id])
        #expect(bench.engine.doubles == [TicketDouble(first: second, second: first)])
    }

    @Test func `admits neither server nor a later one once it is revoked`() {
        var bench = Bench(own)
        let (id, _) = bench.link(first, dialled: false)
        _ = bench.link(second, dialled: false)
        let document = revocation(of: second)
        let effects = bench.give(.revoked([document]))
        #expect(effects.sent.map(\.message) == [.revocation(document.encoded)])
        #expect(effects.closed == [id])
        #expect(bench.engine.doubles == [])
        let third = mesh.identity("till", serial: first.ticket.serial).certificate
        let (last, turned) = bench.link(third, dialled: false)
        #expect(turned.sent.map(\.message) == [.revocation(document.encoded)])
        #expect(turned.closed == [last])
        #expect(bench.engine.membership.member(third.node) == nil)
    }

    @Test func `admits the other server if a revocation names one and spares the ticket`() {
        for isFirst in [true, false] {
            var bench = Bench(own)
            let (id, _) = bench.link(first, dialled: false)
            _ = bench.link(second, dialled: false)
            let document = revocation(of: isFirst ? first : second, keepsTicket: true)
            let effects = bench.give(.revoked([document]))
            #expect(effects.closed == (isFirst ? [id] : []))
            #expect(bench.engine.doubles == [])
            let stays = isFirst ? second : first
            if isFirst { #expect(bench.link(stays, dialled: false).1.closed == []) }
            #expect(bench.engine.membership.member(stays.node)?.state == .alive)
            // The result is the same after a restart, whichever node is restored first.
            var next = Bench(own)
            _ = next.give(.revoked([document]))
            _ = next.give(.known([KnownNode(first), KnownNode(second)]))
            #expect(next.link(stays, dialled: false).1.closed == [])
        }
    }

    @Test func `is detected among a server's earlier tickets`() {
        let key = TestMesh.key(45, 4)
        let old = mesh.identity("old", key: key).certificate
        let new = mesh.identity("new", key: key).certificate
        var bench = Bench(own)
        _ = bench.give(.known([KnownNode(new, earlier: [old])]))
        let thief = mesh.identity("old", serial: old.ticket.serial).certificate
        #expect(bench.link(thief, dialled: false).1.closed.count == 1)
    }

    @Test func `that is revoked lets its first user join again with a new ticket`() {
        let key = TestMesh.key(46, 4)
        let old = mesh.identity("old", key: key).certificate
        let new = mesh.identity("new", key: key).certificate
        let thief = mesh.identity("old", serial: old.ticket.serial).certificate
        var bench = Bench(own)
        let (id, _) = bench.link(old, dialled: false)
        #expect(bench.give(.revoked([revocation(of: thief)])).closed == [id])
        #expect(bench.engine.membership.member(old.node)?.state == .revoked)
        _ = bench.give(.linkDown(id, reason: .transport("closed")))
        #expect(bench.link(new, dialled: false).1.closed == [])
        #expect(bench.engine.membership.member(new.node)?.state == .alive)
    }

    @Test func `that is revoked costs no memory for further identities`() {
        var bench = Bench(own)
        _ = bench.give(.revoked([revocation(of: second)]))
        for _ in 0..<50 {
            let minted = mesh.identity("till", serial: first.ticket.serial).certificate
            #expect(bench.link(minted, dialled: false).1.closed.count == 1)
        }
        #expect(bench.engine.roster.revocations.count == 1)
        #expect(bench.engine.membership.members.isEmpty)
    }

    @Test func `makes peers back off from dialling the rejected server`() {
        var bench = Bench(own)
        _ = bench.link(first, dialled: false)
        var effects = bench.give(.beaconReceived(second.node, Incarnation(1), address: "h:7374"))
        var count = 0
        for tick in 0..<60 {
            for _ in effects.dialled {
                count += 1
                _ = bench.link(second, dialled: true)
            }
            effects = bench.wait(2)
            if tick.isMultiple(of: 2) {
                effects += bench.give(
                    .beaconReceived(second.node, Incarnation(1), address: "h:7374"))
            }
        }
        #expect((1...20).contains(count))
    }

    @Test func `that is revoked does not affect a server with a later ticket`() {
        let key = TestMesh.key(44, 4)
        let old = mesh.identity("old", key: key).certificate
        let new = mesh.identity("new", key: key).certificate
        var bench = Bench(own)
        _ = bench.give(.known([KnownNode(old)]))
        let (id, _) = bench.link(new, dialled: false)
        let thief = mesh.identity("old", serial: old.ticket.serial).certificate
        let effects = bench.give(.revoked([revocation(of: thief)]))
        #expect(!effects.closed.contains(id))
        #expect(bench.engine.membership.member(new.node)?.state == .alive)
    }

    @Test func `that is revoked makes its first user close its links too`() {
        var bench = Bench(first)
        let (id, _) = bench.link(own, dialled: false)
        let document = revocation(of: second)
        let effects = bench.give(.revoked([document]))
        #expect(effects.closed == [id])
        let isRevoked = bench.engine.isRevoked
        #expect(isRevoked)
    }

    @Test func `makes the rejected server back off once it learns of the reuse`() {
        func dials(_ isShown: Bool) -> Int {
            var bench = Bench(second)
            var count = 0
            var effects = bench.give(.beaconReceived(own.node, Incarnation(1), address: "h:7374"))
            for _ in 0..<30 {
                for _ in effects.dialled {
                    count += 1
                    let (id, _) = bench.link(own, dialled: true)
                    if isShown { _ = bench.give(.certificate(id, first)) }
                    _ = bench.give(.linkDown(id, reason: .transport("closed")))
                }
                effects = bench.wait(2)
            }
            return count
        }
        let (told, untold) = (dials(true), dials(false))
        #expect(told > 0)
        #expect(told * 3 < untold)
    }
}
