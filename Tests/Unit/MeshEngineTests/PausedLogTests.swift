// SPDX-License-Identifier: Apache-2.0

import MeshCore
@testable import MeshEngine
import MeshLink
import MeshMembership
import MeshReplication
import MeshStore
import MeshTesting
import MeshTrust
import Testing

@Suite struct `An engine with commits that it cannot apply` {
    private let mesh: TestMesh
    private let own: Certificate
    private let peer: Certificate
    private let third: Certificate

    init() throws {
        mesh = try TestMesh()
        own = mesh.identity("own").certificate
        peer = mesh.identity("peer").certificate
        third = mesh.identity("centre", site: "hq", central: true).certificate
    }

    @Test func `parks them until their author's certificate arrives`() throws {
        var bench = Bench(own)
        let (id, _) = bench.link(peer, dialled: false)
        let message = try mesh.message(third, bytes: SyncSpecification.creditKeptMax)
        let bytes = LinkMessage.commits(message.encoded).encoded
        let ticket = try #require(bench.give(.message(id, bytes)).ingested.first)
        var unknown = IngestOutcome()
        unknown.refusal = .authorUnknown
        let asked = bench.give(.ingested(id, ticket, unknown)).sent
        #expect(asked.contains { $0.message == .wantCertificate(third.node) })
        #expect(bench.give(.message(id, bytes)).ingested.isEmpty)
        #expect(bench.give(.certificate(id, third)).ingested.count == 2)
    }

    @Test func `resumes a paused log once a partly stored message supplies its dependency`() throws
    {
        var bench = Bench(own)
        let (id, _) = bench.link(peer, dialled: false)
        let (first, second) = (try mesh.message(peer), try mesh.message(third))
        var waits = IngestOutcome()
        waits.waits = .place(second.log, sequence: 1)
        _ = bench.judge(id, first, waits)
        _ = bench.wait(3)
        #expect(bench.engine.waits.all[first.log] != nil)
        // The second log advances, and then waits for a dependency of its own.
        var partly = IngestOutcome()
        partly.stored = 1
        partly.hasAdvanced = true
        partly.frontier = 1
        partly.waits = .place(first.log, sequence: 9)
        _ = bench.judge(id, second, partly)
        #expect(bench.engine.waits.all[first.log] == nil)
        #expect(bench.wait(1).sent.contains { $0.message == .syncPlease })
    }

    @Test func `resumes a paused log once its missing policy is backfilled`() throws {
        var bench = Bench(own)
        let (id, _) = bench.link(peer, dialled: false)
        var waits = IngestOutcome()
        waits.waits = .policy(.builtIn, namespace: "notes")
        let log = try mesh.message(peer)
        _ = bench.judge(id, log, waits)
        _ = bench.wait(3)
        #expect(bench.engine.waits.all[log.log] != nil)
        // The policy fills a gap in its log, so that log's frontier does not advance.
        var fill = IngestOutcome()
        fill.stored = 1
        _ = bench.judge(id, try mesh.message(third, in: NamespacePolicy.scope), fill)
        #expect(bench.engine.waits.all[log.log] == nil)
        #expect(bench.wait(1).sent.contains { $0.message == .syncPlease })
    }

    @Test func `keeps a paused log's back-off however often peers push that log`() throws {
        var bench = Bench(own)
        let (id, _) = bench.link(peer, dialled: false)
        var waits = IngestOutcome()
        waits.waits = .place(try mesh.message(third).log, sequence: 1)
        var gap = IngestOutcome()
        gap.hasGap = true
        let log = try mesh.message(peer)
        _ = bench.judge(id, log, waits)
        _ = bench.wait(3)
        _ = bench.judge(id, log, waits)
        let tries = try #require(bench.engine.waits.all[log.log]).tries
        for _ in 0..<20 {
            _ = bench.judge(id, log, waits)
            _ = bench.judge(id, log, gap)
        }
        let entry = try #require(bench.engine.waits.all[log.log])
        #expect(entry.tries == tries)
        #expect(entry.due.since(bench.now) <= .seconds(2))
        #expect(!bench.wait(0.8).sent.contains { $0.message == .syncPlease })
    }

    @Test(arguments: [true, false])
    func `backs off while the store fails, and asks at once when it works again`(isDisk: Bool)
        throws
    {
        var bench = Bench(own)
        var host = HostState()
        host.diskCondition = isDisk ? .readOnly : .working
        _ = bench.give(.host(host))
        let (id, _) = bench.link(peer, dialled: false)
        let message = try mesh.message(peer)
        var failure = IngestOutcome()
        failure.refusal = .unavailable
        func asksForRound(within seconds: Double) -> Bool {
            _ = bench.give(.message(id, LinkMessage.ping(1).encoded))
            let sent: [LinkMessage] = bench.wait(seconds).sent.map(\.message)
            for case .ping(let number) in sent {
                _ = bench.give(.message(id, LinkMessage.pong(number).encoded))
            }
            return sent.contains(.syncPlease)
        }
        _ = bench.judge(id, message, failure)
        var retries: [Int] = []
        for second in 1...70 where asksForRound(within: 1) {
            retries.append(second)
            for _ in 0..<3 { _ = bench.judge(id, message, failure) }
        }
        let later: [Int] = isDisk ? [31, 63] : [25, 35, 45, 55, 65]
        #expect(retries == [1, 3, 7, 15] + later)

        // A system log does not wait with the others.
        _ = bench.judge(id, try mesh.message(third, in: NamespacePolicy.scope), failure)
        #expect(asksForRound(within: 1))
        #expect(!asksForRound(within: 1))

        _ = bench.give(.syncNow)
        #expect(asksForRound(within: 0.2))
        _ = bench.judge(id, message, failure)
        #expect(asksForRound(within: 1))
    }

    @Test func `tells a peer not to send a log that the store has failed to write`() throws {
        let full = try mesh.store(mesh.identity("full"))
        defer { full.close() }
        var bench = Bench(own)
        let (id, _) = bench.link(peer, dialled: false)
        let message = try mesh.message(peer)
        var failure = IngestOutcome()
        failure.refusal = .unavailable
        _ = bench.judge(id, message, failure)

        var session = try bench.beginRound(on: id)
        let summary = SyncTurn([.summary([UInt8](repeating: 0, count: 16), .all)])
        let parts: [SyncPart] = try full.reader.answer(summary, in: &session).reply.parts
        // An empty store lists a scope only to keep the peer from sending it whole.
        var listed: [Scope] = []
        for case .scopes(let entries) in parts { listed += entries.map(\.scope) }
        #expect(listed == [message.scope])
    }

    @Test func `drops them and returns the credit if the certificate does not arrive`() throws {
        var bench = Bench(own)
        let (id, _) = bench.link(peer, dialled: false)
        let message = try mesh.message(third, bytes: SyncSpecification.creditKeptMax)
        let bytes = LinkMessage.commits(message.encoded).encoded
        let ticket = try #require(bench.give(.message(id, bytes)).ingested.first)
        var unknown = IngestOutcome()
        unknown.refusal = .authorUnknown
        _ = bench.give(.ingested(id, ticket, unknown))
        var credits = 0
        for _ in 0..<40 {
            let effects = bench.wait(1)
            for (id, message) in effects.sent {
                if case .ping(let number) = message {
                    _ = bench.give(.message(id, LinkMessage.pong(number).encoded))
                }
                if case .credit = message { credits += 1 }
            }
        }
        #expect(credits == 1)
        #expect(bench.engine.counters[refused: .authorUnknown] == 1)
    }

    @Test func `returns a fork's losing commit to its author, whoever sent the winner`()
        throws
    {
        var bench = Bench(own)
        let (author, _) = bench.link(peer, dialled: false)
        let (other, _) = bench.link(third, dialled: false)
        let message = try mesh.message(peer)
        for (source, isToldOther) in [(author, true), (other, false)] {
            var outcome = IngestOutcome()
            outcome.losingCommits = [message]
            let effects = bench.judge(source, message, outcome)
            let reads = effects.compactMap { effect -> LinkID? in
                if case .store(.readStream(let id, .losers(of: peer.node, after: 0))) = effect {
                    id
                } else {
                    nil
                }
            }
            #expect(reads == [author])
            #expect(
                effects.sent.contains {
                    if case .commits = $0.message { $0.id == other } else { false }
                } == isToldOther)
            _ = bench.give(.chunk(author, [], rest: nil))
        }
    }

    @Test func `resends losing commits only after an interrupted transfer or an hour`() throws {
        var bench = Bench(own)
        func isRead(_ effects: [Effect]) -> Bool {
            effects.contains {
                if case .store(.readStream(_, .losers)) = $0 { true } else { false }
            }
        }
        _ = bench.give(.keepsLosers(of: [peer.node]))
        let (first, atFirst) = bench.link(peer, dialled: false)
        #expect(isRead(atFirst))
        // The link is lost before all commits are sent.
        _ = bench.give(.linkDown(first, reason: .transport("closed")))
        let (second, atSecond) = bench.link(peer, dialled: false)
        #expect(isRead(atSecond))
        _ = bench.give(.chunk(second, [], rest: nil))
        for (id, message) in bench.wait(5).sent where id == second {
            guard case .ping(let number) = message else { continue }
            _ = bench.give(.message(second, LinkMessage.pong(number).encoded))
        }
        _ = bench.give(.linkDown(second, reason: .transport("closed")))
        let (third, atThird) = bench.link(peer, dialled: false)
        #expect(!isRead(atThird))
        _ = bench.give(.linkDown(third, reason: .transport("closed")))
        bench.now = bench.now.advanced(by: .seconds(3601))
        let (_, later) = bench.link(peer, dialled: false)
        #expect(isRead(later))
    }

    @Test func `forwards no more losing commits than a store keeps`() throws {
        var limits = EngineLimits()
        limits.losersTold = 3
        var bench = Bench(own, limits: limits)
        let (source, _) = bench.link(peer, dialled: false)
        let (other, _) = bench.link(mesh.identity("other").certificate, dialled: false)
        let message = try mesh.message(peer)
        var told: [LinkID] = []
        for bytes in 1...5 {
            var outcome = IngestOutcome()
            outcome.losingCommits = [try mesh.message(third, bytes: bytes)]
            for (id, sent) in bench.judge(source, message, outcome).sent {
                if case .commits = sent { told.append(id) }
            }
        }
        #expect(told == [other, other, other])
        #expect(bench.engine.counters[.losersOverLimit] == 2)
    }
}
