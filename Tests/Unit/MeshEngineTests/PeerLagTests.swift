// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshLink
import MeshReplication
import MeshStore
import MeshTesting
import MeshTrust
import Testing

@testable import MeshEngine

@Suite struct `The replication lag of a peer` {
    private let mesh: TestMesh
    private let own: Certificate
    private let peer: Certificate

    init() throws {
        mesh = try TestMesh()
        own = mesh.identity("a", site: "s1").certificate
        peer = mesh.identity("b", site: "s1").certificate
    }

    /// Returns an engine whose peer disconnected after a round found it `count` records behind.
    private func parted(lacking count: UInt64) throws -> Bench {
        var bench = Bench(own)
        let (id, _) = bench.link(peer, dialled: false)
        bench.finish(try bench.beginRound(on: id), on: id, peerLacks: count)
        _ = bench.give(.linkDown(id, reason: .transport("closed")))
        return bench
    }

    private func behind(_ bench: Bench) -> UInt64? {
        bench.engine.allExchanges[peer.node]?.behind
    }

    @Test func `grows with every commit that it may read while it is disconnected`() throws {
        var bench = try parted(lacking: 3)
        #expect(behind(bench) == 3)
        let mine = try mesh.message(own)
        _ = bench.give(.committed([mine]))
        _ = bench.give(.committed([mine]))
        #expect(behind(bench) == 5)
        _ = bench.give(.committed([try mesh.message(own, in: Scope("prices@site/s2")!)]))
        #expect(behind(bench) == 5)
    }

    @Test func `survives a link that ends before an anti-entropy round`() throws {
        var bench = try parted(lacking: 0)
        let mine = try mesh.message(own)
        _ = bench.give(.committed([mine]))
        let (id, _) = bench.link(peer, dialled: true)
        _ = bench.give(.linkDown(id, reason: .transport("closed")))
        #expect(behind(bench) == 1)
        let (again, _) = bench.link(peer, dialled: true)
        _ = bench.give(.committed([mine]))
        #expect(behind(bench) == 1, "new commits are pushed to a linked peer")
        _ = bench.give(.linkDown(again, reason: .transport("closed")))
        let (next, _) = bench.link(peer, dialled: false)
        bench.finish(try bench.beginRound(on: next), on: next, peerLacks: 0)
        #expect(behind(bench) == 0)
        _ = bench.give(.linkDown(next, reason: .transport("closed")))
        _ = bench.give(.committed([mine]))
        #expect(behind(bench) == 1)
    }

    @Test func `is the sum of a round's turns, including the last, which has no reply`() throws {
        var bench = Bench(own)
        let (id, _) = bench.link(peer, dialled: false)
        bench.finish(try bench.beginRound(on: id), on: id, peerLacks: 300)
        let turn = SyncTurn([.authors(scope: 0, path: .root, isAnswer: true, [])])
        let effects = bench.give(.message(id, LinkMessage.syncTurn(turn.encoded).encoded))
        var last = SyncSession.Outcome()
        last.theyLack = 20
        _ = bench.give(.compared(id, try #require(effects.session), .outcome(last)))
        #expect(behind(bench) == 320)
        bench.finish(try bench.beginRound(on: id), on: id, peerLacks: 7)
        #expect(behind(bench) == 7)
    }

    @Test func `includes what was pushed into a dead metered link, which is probed at once`() throws
    {
        let centre = mesh.identity("c", site: "hq", central: true).certificate
        var bench = Bench(centre)
        let (id, _) = bench.link(peer, dialled: false, wireVersion: 3)
        _ = bench.give(.message(id, LinkMessage.metered.encoded))
        bench.finish(try bench.beginRound(on: id), on: id, peerLacks: 0)
        for _ in 0..<30 {
            for case (_, .ping(let number)) in bench.wait(1).sent {
                _ = bench.give(.message(id, LinkMessage.pong(number).encoded))
            }
        }
        _ = bench.give(.committed([try mesh.message(centre)]))
        let pings = bench.wait(5).sent.count { if case .ping = $0.message { true } else { false } }
        #expect(pings == 1)
        _ = bench.give(.linkDown(id, reason: .silence))
        #expect(behind(bench) == 1)
    }

    @Test func `has a rate only while confirmations keep arriving`() {
        func time(_ seconds: Int) -> Instant {
            Instant(nanoseconds: 0).advanced(by: .seconds(seconds))
        }
        var rate = TransferRate()
        rate.confirmed(5000, now: time(0))
        rate.confirmed(400, now: time(4))
        #expect(rate.recordsPerSecond(now: time(4)) == nil)
        rate.confirmed(400, now: time(8))
        #expect(rate.recordsPerSecond(now: time(11)) == 100)
        for second in 9...60 { rate.confirmed(10, now: time(second)) }
        #expect(rate.recordsPerSecond(now: time(60)) == 10)
        #expect(rate.recordsPerSecond(now: time(100)) == nil)
    }

    @Test func `is unknown before the first anti-entropy round`() throws {
        var bench = Bench(own)
        let (id, _) = bench.link(peer, dialled: true)
        _ = bench.give(.linkDown(id, reason: .transport("closed")))
        _ = bench.give(.committed([try mesh.message(own)]))
        #expect(behind(bench) == nil)
    }

    @Test func `is unknown until the last turn, and is cleared while the peer writes`() throws {
        var bench: Bench = try parted(lacking: 3)
        let (id, _) = bench.link(peer, dialled: false)
        var first = SyncSession.Outcome()
        first.theyLack = 5
        first.reply = SyncTurn([.authors(scope: 0, path: .root, isAnswer: false, [])])
        _ = bench.give(.compared(id, try bench.beginRound(on: id), .outcome(first)))
        #expect(behind(bench) == nil)
        _ = bench.give(.message(id, LinkMessage.syncEnd.encoded))
        #expect(behind(bench) == 5)
        var ahead = SyncSession.Outcome()
        ahead.reply = SyncTurn([.authors(scope: 0, path: .root, isAnswer: true, [])])
        _ = bench.give(.compared(id, try bench.beginRound(on: id), .outcome(ahead)))
        #expect(behind(bench) == 0)
    }
}
