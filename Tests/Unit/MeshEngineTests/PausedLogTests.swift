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

/// A commit may arrive before its author's certificate or another dependency, or while the store
/// fails. The engine first parks the commit in memory. If the wait lasts, the engine drops the
/// commit and pauses the commit's log with a back-off. The tests supply the store's results.
/// `syncPlease` shows that the engine asks for the log again.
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
        var harness = EngineHarness(own)
        let (id, _) = harness.link(peer, dialled: false)
        let message = try mesh.message(third, bytes: SyncSpecification.creditWithheldMax)
        let bytes = LinkMessage.commits(message.encoded).encoded
        let request = try #require(harness.step(.message(id, bytes)).ingested.first)
        var unknown = IngestOutcome()
        unknown.refusal = .authorUnknown
        let asked = harness.step(.ingested(id, request, unknown)).sent
        #expect(asked.contains { $0.message == .wantCertificate(third.node) })
        #expect(harness.step(.message(id, bytes)).ingested.isEmpty)
        #expect(harness.step(.certificateVerified(id, third)).ingested.count == 2)
    }

    @Test func `resumes a paused log once a partly stored message supplies its dependency`() throws
    {
        var harness = EngineHarness(own)
        let (id, _) = harness.link(peer, dialled: false)
        let (first, second) = (try mesh.message(peer), try mesh.message(third))
        var waits = IngestOutcome()
        waits.waitsFor = .record(second.log, sequence: 1)
        _ = harness.ingest(id, first, waits)
        _ = harness.wait(3)
        #expect(harness.engine.pausedLogs.all[first.log] != nil)
        // The second log advances, and then waits for a dependency of its own.
        var partly = IngestOutcome()
        partly.stored = 1
        partly.hasAdvanced = true
        partly.frontier = 1
        partly.waitsFor = .record(first.log, sequence: 9)
        _ = harness.ingest(id, second, partly)
        #expect(harness.engine.pausedLogs.all[first.log] == nil)
        #expect(harness.wait(1).sent.contains { $0.message == .syncPlease })
    }

    @Test func `resumes a paused log once its missing policy is backfilled`() throws {
        var harness = EngineHarness(own)
        let (id, _) = harness.link(peer, dialled: false)
        var waits = IngestOutcome()
        waits.waitsFor = .policy(.builtIn, namespace: "notes")
        let log = try mesh.message(peer)
        _ = harness.ingest(id, log, waits)
        _ = harness.wait(3)
        #expect(harness.engine.pausedLogs.all[log.log] != nil)
        // The policy fills a gap in its log, so that log's frontier does not advance.
        var fill = IngestOutcome()
        fill.stored = 1
        _ = harness.ingest(id, try mesh.message(third, in: NamespacePolicy.scope), fill)
        #expect(harness.engine.pausedLogs.all[log.log] == nil)
        #expect(harness.wait(1).sent.contains { $0.message == .syncPlease })
    }

    @Test func `keeps a paused log's back-off however often peers push that log`() throws {
        var harness = EngineHarness(own)
        let (id, _) = harness.link(peer, dialled: false)
        var waits = IngestOutcome()
        waits.waitsFor = .record(try mesh.message(third).log, sequence: 1)
        var gap = IngestOutcome()
        gap.hasGap = true
        let log = try mesh.message(peer)
        _ = harness.ingest(id, log, waits)
        _ = harness.wait(3)
        _ = harness.ingest(id, log, waits)
        let attempts = try #require(harness.engine.pausedLogs.all[log.log]).attempts
        for _ in 0..<20 {
            _ = harness.ingest(id, log, waits)
            _ = harness.ingest(id, log, gap)
        }
        let entry = try #require(harness.engine.pausedLogs.all[log.log])
        #expect(entry.attempts == attempts)
        #expect(entry.due.since(harness.now) <= .seconds(2))
        #expect(!harness.wait(0.8).sent.contains { $0.message == .syncPlease })
    }

    @Test(arguments: [true, false])
    func `backs off while the store fails, and asks at once when it works again`(isDisk: Bool)
        throws
    {
        var harness = EngineHarness(own)
        var host = HostState()
        host.diskCondition = isDisk ? .readOnly : .working
        _ = harness.step(.hostState(host))
        let (id, _) = harness.link(peer, dialled: false)
        let message = try mesh.message(peer)
        var failure = IngestOutcome()
        failure.refusal = .unavailable
        func asksForRound(within seconds: Double) -> Bool {
            _ = harness.step(.message(id, LinkMessage.ping(1).encoded))
            let sent: [LinkMessage] = harness.wait(seconds).sent.map(\.message)
            for case .ping(let number) in sent {
                _ = harness.step(.message(id, LinkMessage.pong(number).encoded))
            }
            return sent.contains(.syncPlease)
        }
        _ = harness.ingest(id, message, failure)
        var retries: [Int] = []
        for second in 1...70 where asksForRound(within: 1) {
            retries.append(second)
            for _ in 0..<3 { _ = harness.ingest(id, message, failure) }
        }
        // The pause doubles from 1 s. It is capped at 10 s unless the disk itself has failed.
        let later: [Int] = isDisk ? [31, 63] : [25, 35, 45, 55, 65]
        #expect(retries == [1, 3, 7, 15] + later)

        // A system log does not wait with the others.
        _ = harness.ingest(id, try mesh.message(third, in: NamespacePolicy.scope), failure)
        #expect(asksForRound(within: 1))
        #expect(!asksForRound(within: 1))

        _ = harness.step(.syncNow)
        #expect(asksForRound(within: 0.2))
        _ = harness.ingest(id, message, failure)
        #expect(asksForRound(within: 1))
    }

    @Test func `tells a peer not to send a log that the store has failed to write`() throws {
        let full = try mesh.store(mesh.identity("full"))
        defer { full.close() }
        var harness = EngineHarness(own)
        let (id, _) = harness.link(peer, dialled: false)
        let message = try mesh.message(peer)
        var failure = IngestOutcome()
        failure.refusal = .unavailable
        _ = harness.ingest(id, message, failure)

        var session = try harness.beginRound(on: id)
        let summary = SyncMessage([.summary([UInt8](repeating: 0, count: 16), .all)])
        let parts: [SyncPart] = try full.reader.answer(summary, in: &session).reply.parts
        // An empty store lists a scope only to keep the peer from sending it whole.
        var listed: [Scope] = []
        for case .scopes(let entries) in parts { listed += entries.map(\.scope) }
        #expect(listed == [message.scope])
    }

    /// Parked commits use up the sender's flow-control credit until they are stored or dropped.
    @Test func `drops them and returns the credit if the certificate does not arrive`() throws {
        var harness = EngineHarness(own)
        let (id, _) = harness.link(peer, dialled: false)
        let message = try mesh.message(third, bytes: SyncSpecification.creditWithheldMax)
        let bytes = LinkMessage.commits(message.encoded).encoded
        let request = try #require(harness.step(.message(id, bytes)).ingested.first)
        var unknown = IngestOutcome()
        unknown.refusal = .authorUnknown
        _ = harness.step(.ingested(id, request, unknown))
        var credits = 0
        for _ in 0..<40 {
            let effects = harness.wait(1)
            for (id, message) in effects.sent {
                if case .ping(let number) = message {
                    _ = harness.step(.message(id, LinkMessage.pong(number).encoded))
                }
                if case .credit = message { credits += 1 }
            }
        }
        #expect(credits == 1)
        #expect(harness.engine.counters[refused: .authorUnknown] == 1)
    }

    /// In a fork, an author has signed two commits with the same sequence number. All servers pick
    /// the same winner. The author needs the losing commit to write its records again.
    @Test func `returns a fork's losing commit to its author, whoever sent the winner`()
        throws
    {
        var harness = EngineHarness(own)
        let (author, _) = harness.link(peer, dialled: false)
        let (other, _) = harness.link(third, dialled: false)
        let message = try mesh.message(peer)
        for (source, isForwarded) in [(author, true), (other, false)] {
            var outcome = IngestOutcome()
            outcome.losingCommits = [message]
            let effects = harness.ingest(source, message, outcome)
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
                } == isForwarded)
            _ = harness.step(.streamRead(author, [], rest: nil))
        }
    }

    @Test func `resends losing commits only after an interrupted transfer or an hour`() throws {
        var harness = EngineHarness(own)
        func isRead(_ effects: [Effect]) -> Bool {
            effects.contains {
                if case .store(.readStream(_, .losers)) = $0 { true } else { false }
            }
        }
        _ = harness.step(.hasLosingCommits(of: [peer.node]))
        let (first, atFirst) = harness.link(peer, dialled: false)
        #expect(isRead(atFirst))
        // The link is lost before all commits are sent.
        _ = harness.step(.linkDown(first, reason: .transport("closed")))
        let (second, atSecond) = harness.link(peer, dialled: false)
        #expect(isRead(atSecond))
        _ = harness.step(.streamRead(second, [], rest: nil))
        for (id, message) in harness.wait(5).sent where id == second {
            guard case .ping(let number) = message else { continue }
            _ = harness.step(.message(second, LinkMessage.pong(number).encoded))
        }
        _ = harness.step(.linkDown(second, reason: .transport("closed")))
        let (third, atThird) = harness.link(peer, dialled: false)
        #expect(!isRead(atThird))
        _ = harness.step(.linkDown(third, reason: .transport("closed")))
        harness.now = harness.now.advanced(by: .seconds(3601))
        let (_, later) = harness.link(peer, dialled: false)
        #expect(isRead(later))
    }

    @Test func `forwards no more losing commits than a store keeps`() throws {
        var limits = EngineLimits()
        limits.losingCommitsForwarded = 3
        var harness = EngineHarness(own, limits: limits)
        let (source, _) = harness.link(peer, dialled: false)
        let (other, _) = harness.link(mesh.identity("other").certificate, dialled: false)
        let message = try mesh.message(peer)
        var recipients: [LinkID] = []
        for bytes in 1...5 {
            var outcome = IngestOutcome()
            outcome.losingCommits = [try mesh.message(third, bytes: bytes)]
            for (id, sent) in harness.ingest(source, message, outcome).sent {
                if case .commits = sent { recipients.append(id) }
            }
        }
        #expect(recipients == [other, other, other])
        #expect(harness.engine.counters[.losingCommitsOverLimit] == 2)
    }
}
