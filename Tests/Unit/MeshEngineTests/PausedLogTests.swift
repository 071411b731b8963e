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

/// A commit may arrive before its author's certificate or another dependency, or while the store is
/// failing. The engine first keeps (*parks*) the commit in memory. If the wait lasts, the engine
/// drops the commit and *pauses* the commit's log: it stops requesting that log for a back-off
/// period.
///
/// The tests drive the engine of the server `own`, and supply the store's result for each message
/// as an `IngestOutcome`. `peer` is another server of the same site. A `syncPlease` message asks
/// the peer for an anti-entropy round, and so shows that the engine wants the log again.
@Suite struct `An engine with commits that it cannot apply` {
    private let mesh: TestMesh
    private let own: Certificate
    private let peer: Certificate
    private let centre: Certificate

    init() throws {
        mesh = try TestMesh()
        own = mesh.identity("own").certificate
        peer = mesh.identity("peer").certificate
        centre = mesh.identity("centre", site: "hq", central: true).certificate
    }

    @Test func `parks them until their author's certificate arrives`() throws {
        var harness = EngineHarness(own)
        let (id, _) = harness.link(peer, dialled: false)
        let message = try mesh.message(centre, bytes: SyncSpecification.creditWithheldMax)
        let bytes = LinkMessage.commits(message.encoded).encoded
        let request = try #require(harness.step(.message(id, bytes)).ingested.first)
        var unknownAuthor = IngestOutcome()
        unknownAuthor.refusal = .authorUnknown
        let sentMessages = harness.step(.ingested(id, request, unknownAuthor)).sent
        #expect(sentMessages.contains { $0.message == .wantCertificate(centre.node) })
        // A second message is parked behind the first. The certificate sends both to the store.
        #expect(harness.step(.message(id, bytes)).ingested.isEmpty)
        #expect(harness.step(.certificateVerified(id, centre)).ingested.count == 2)
    }

    @Test func `resumes a paused log once a partly stored message supplies its dependency`() throws
    {
        var harness = EngineHarness(own)
        let (id, _) = harness.link(peer, dialled: false)
        let (peerMessage, centreMessage) = (try mesh.message(peer), try mesh.message(centre))
        // The peer's commit depends on record 1 of the centre's log. That record does not arrive
        // within three seconds, so the engine pauses the peer's log.
        var missingDependency = IngestOutcome()
        missingDependency.waitsFor = .record(centreMessage.log, sequence: 1)
        _ = harness.ingest(id, peerMessage, missingDependency)
        _ = harness.wait(3)
        #expect(harness.engine.pausedLogs.all[peerMessage.log] != nil)
        // The store accepts record 1 of the centre's log. The rest of the centre's message has a
        // missing dependency of its own, which must not keep the peer's log paused.
        var partialOutcome = IngestOutcome()
        partialOutcome.stored = 1
        partialOutcome.hasAdvanced = true
        partialOutcome.frontier = 1
        partialOutcome.waitsFor = .record(peerMessage.log, sequence: 9)
        _ = harness.ingest(id, centreMessage, partialOutcome)
        #expect(harness.engine.pausedLogs.all[peerMessage.log] == nil)
        #expect(harness.wait(1).sent.contains { $0.message == .syncPlease })
    }

    @Test func `resumes a paused log once its missing policy is backfilled`() throws {
        var harness = EngineHarness(own)
        let (id, _) = harness.link(peer, dialled: false)
        var missingDependency = IngestOutcome()
        missingDependency.waitsFor = .policy(.builtIn, namespace: "notes")
        let message = try mesh.message(peer)
        _ = harness.ingest(id, message, missingDependency)
        _ = harness.wait(3)
        #expect(harness.engine.pausedLogs.all[message.log] != nil)
        // The policy record fills a gap in the middle of its log. The store therefore reports a
        // stored record, but does not set `hasAdvanced`.
        var backfillOutcome = IngestOutcome()
        backfillOutcome.stored = 1
        _ = harness.ingest(id, try mesh.message(centre, in: NamespacePolicy.scope), backfillOutcome)
        #expect(harness.engine.pausedLogs.all[message.log] == nil)
        #expect(harness.wait(1).sent.contains { $0.message == .syncPlease })
    }

    @Test func `keeps a paused log's back-off however often peers push that log`() throws {
        var harness = EngineHarness(own)
        let (id, _) = harness.link(peer, dialled: false)
        var missingDependency = IngestOutcome()
        missingDependency.waitsFor = .record(try mesh.message(centre).log, sequence: 1)
        var gapOutcome = IngestOutcome()
        gapOutcome.hasGap = true
        let message = try mesh.message(peer)
        _ = harness.ingest(id, message, missingDependency)
        _ = harness.wait(3)
        _ = harness.ingest(id, message, missingDependency)
        let attempts = try #require(harness.engine.pausedLogs.all[message.log]).attempts
        for _ in 0..<20 {
            _ = harness.ingest(id, message, missingDependency)
            _ = harness.ingest(id, message, gapOutcome)
        }
        let entry = try #require(harness.engine.pausedLogs.all[message.log])
        // The 40 pushes have neither counted as retries nor moved the next retry.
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
        var retrySeconds: [Int] = []
        for second in 1...70 where asksForRound(within: 1) {
            retrySeconds.append(second)
            for _ in 0..<3 { _ = harness.ingest(id, message, failure) }
        }
        // The pause doubles from 1 s. It is capped at 10 s unless the disk itself has failed.
        let laterRetrySeconds: [Int] = isDisk ? [31, 63] : [25, 35, 45, 55, 65]
        #expect(retrySeconds == [1, 3, 7, 15] + laterRetrySeconds)

        // The log of namespace policies does not share that long back-off, and is retried within a
        // second.
        _ = harness.ingest(id, try mesh.message(centre, in: NamespacePolicy.scope), failure)
        #expect(asksForRound(within: 1))
        #expect(!asksForRound(within: 1))

        // `syncNow` retries at once, and the next failure pauses the log for only a second.
        _ = harness.step(.syncNow)
        #expect(asksForRound(within: 0.2))
        _ = harness.ingest(id, message, failure)
        #expect(asksForRound(within: 1))
    }

    @Test func `tells a peer not to send a log that the store has failed to write`() throws {
        let emptyStore = try mesh.store(mesh.identity("full"))
        defer { emptyStore.close() }
        var harness = EngineHarness(own)
        let (id, _) = harness.link(peer, dialled: false)
        let message = try mesh.message(peer)
        var failure = IngestOutcome()
        failure.refusal = .unavailable
        _ = harness.ingest(id, message, failure)

        var session = try harness.beginRound(on: id)
        let summary = SyncMessage([.summary([UInt8](repeating: 0, count: 16), .all)])
        let parts: [SyncPart] = try emptyStore.reader.answer(summary, in: &session).reply.parts
        // The store has no records, so its reply would normally list no scope. The peer sends every
        // unlisted scope in full, so the reply must list the scope of the paused log.
        var listed: [Scope] = []
        for case .scopes(let entries) in parts { listed += entries.map(\.scope) }
        #expect(listed == [message.scope])
    }

    /// Parked commits use up the sender's flow-control credit until they are stored or dropped.
    @Test func `drops them and returns the credit if the certificate does not arrive`() throws {
        var harness = EngineHarness(own)
        let (id, _) = harness.link(peer, dialled: false)
        // The engine returns credit in batches. This message is large enough to fill one batch.
        let message = try mesh.message(centre, bytes: SyncSpecification.creditWithheldMax)
        let bytes = LinkMessage.commits(message.encoded).encoded
        let request = try #require(harness.step(.message(id, bytes)).ingested.first)
        var unknownAuthor = IngestOutcome()
        unknownAuthor.refusal = .authorUnknown
        _ = harness.step(.ingested(id, request, unknownAuthor))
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
        let (authorLink, _) = harness.link(peer, dialled: false)
        let (centreLink, _) = harness.link(centre, dialled: false)
        let message = try mesh.message(peer)
        for (source, isForwarded) in [(authorLink, true), (centreLink, false)] {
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
            #expect(reads == [authorLink])
            // The losing commit also goes to the centre, unless the centre sent the winning commit.
            #expect(
                effects.sent.contains {
                    if case .commits = $0.message { $0.id == centreLink } else { false }
                } == isForwarded)
            _ = harness.step(.streamRead(authorLink, [], rest: nil))
        }
    }

    @Test func `resends losing commits only after an interrupted transfer or an hour`() throws {
        var harness = EngineHarness(own)
        func readsLosingCommits(_ effects: [Effect]) -> Bool {
            effects.contains {
                if case .store(.readStream(_, .losers)) = $0 { true } else { false }
            }
        }
        _ = harness.step(.hasLosingCommits(of: [peer.node]))
        let (firstLink, firstEffects) = harness.link(peer, dialled: false)
        #expect(readsLosingCommits(firstEffects))
        // The link is lost before all commits are sent.
        _ = harness.step(.linkDown(firstLink, reason: .transport("closed")))
        let (secondLink, secondEffects) = harness.link(peer, dialled: false)
        #expect(readsLosingCommits(secondEffects))
        // This time all commits are sent, and the peer's pong confirms that they have arrived.
        _ = harness.step(.streamRead(secondLink, [], rest: nil))
        for (id, message) in harness.wait(5).sent where id == secondLink {
            guard case .ping(let number) = message else { continue }
            _ = harness.step(.message(secondLink, LinkMessage.pong(number).encoded))
        }
        _ = harness.step(.linkDown(secondLink, reason: .transport("closed")))
        let (thirdLink, thirdEffects) = harness.link(peer, dialled: false)
        #expect(!readsLosingCommits(thirdEffects))
        _ = harness.step(.linkDown(thirdLink, reason: .transport("closed")))
        harness.now = harness.now.advanced(by: .seconds(3601))
        let (_, effectsAfterAnHour) = harness.link(peer, dialled: false)
        #expect(readsLosingCommits(effectsAfterAnHour))
    }

    @Test func `forwards no more losing commits than a store keeps`() throws {
        var limits = EngineLimits()
        limits.losingCommitsForwarded = 3
        var harness = EngineHarness(own, limits: limits)
        let (sourceLink, _) = harness.link(peer, dialled: false)
        let (otherLink, _) = harness.link(mesh.identity("other").certificate, dialled: false)
        let message = try mesh.message(peer)
        var recipients: [LinkID] = []
        for bytes in 1...5 {
            var outcome = IngestOutcome()
            outcome.losingCommits = [try mesh.message(centre, bytes: bytes)]
            for (id, sent) in harness.ingest(sourceLink, message, outcome).sent {
                if case .commits = sent { recipients.append(id) }
            }
        }
        #expect(recipients == [otherLink, otherLink, otherLink])
        #expect(harness.engine.counters[.losingCommitsOverLimit] == 2)
    }
}
