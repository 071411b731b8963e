// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
@testable import MeshEngine
@testable import MeshLink
import MeshMembership
import MeshReplication
import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// Tests how the engine, a server's protocol state machine, manages links and replicates over them.
/// `EngineHarness` plays the network and the store for the server `own`. `peer` is in the same
/// site, and `centre` is the central server. A site's *gateway* is the server that keeps the WAN
/// link to the centre, and a *round* is one anti-entropy exchange with a peer.
@Suite struct `An engine` {
    private let mesh: TestMesh
    private let peerKey: SigningKey
    private let own: Certificate
    private let peer: Certificate
    private let centre: Certificate

    init() throws {
        mesh = try TestMesh()
        own = mesh.identity("own").certificate
        let identity = mesh.identity("peer")
        peer = identity.certificate
        peerKey = identity.nodeKey
        centre = mesh.identity("centre", site: "hq", central: true).certificate
    }

    @Test func `starts anti-entropy at once only on a link that it dialled`() {
        var harness = EngineHarness(own)
        #expect(harness.link(peer, dialled: true).1.syncStepCount == 1)
        #expect(harness.link(centre, dialled: false).1.syncStepCount == 0)
    }

    @Test func `resolves duplicate links in favour of the one that the lower node dialled`() {
        let (lower, higher) = own.node < peer.node ? (own, peer) : (peer, own)
        for order in [[true, false], [false, true]] {
            var low = EngineHarness(lower)
            var high = EngineHarness(higher)
            var survivors: [Bool] = []
            var lowClosed: [LinkID] = []
            var highClosed: [LinkID] = []
            for lowDialled in order {
                lowClosed += low.link(higher, dialled: lowDialled).1.closed
                highClosed += high.link(lower, dialled: !lowDialled).1.closed
            }
            // Both ends close the same link, and keep the one that the lower node dialled.
            #expect(lowClosed == highClosed)
            survivors = low.engine.peers.map { $0.origin.dialled != nil }
            #expect(survivors == [true])
        }
    }

    @Test func `closes a link that falls silent and not one that answers`() {
        var harness = EngineHarness(own)
        let (silentLink, _) = harness.link(peer, dialled: true)
        let (responsiveLink, _) = harness.link(centre, dialled: false)
        var closed: [LinkID] = []
        for _ in 0..<100 {
            let effects = harness.wait(1)
            closed += effects.closed
            for (id, message) in effects.sent where id == responsiveLink {
                if case .ping(let number) = message {
                    _ = harness.step(.message(responsiveLink, LinkMessage.pong(number).encoded))
                }
            }
        }
        #expect(Set(closed) == [silentLink])
        #expect(harness.engine.peers.first { $0.certificate == centre }?.roundTrip != nil)
    }

    @Test func `closes a dead link despite repeated network changes, and dials the new address`() {
        var harness = EngineHarness(own)
        let (id, _) = harness.link(peer, dialled: true)
        _ = harness.step(.beaconReceived(peer.node, Incarnation(1), address: "new:7374"))
        var effects: [Effect] = []
        for _ in 0..<35 {
            effects += harness.step(.networkChanged)
            let tickEffects = harness.wait(0.2)
            effects += tickEffects
            for id in tickEffects.closed {
                effects += harness.step(.linkDown(id, reason: .transport("closed here")))
            }
        }
        #expect(effects.closed == [id])
        #expect(effects.dialled == ["new:7374"])
    }

    @Test func `redials a disconnected peer only at its latest beacon addresses`() {
        var harness = EngineHarness(own)
        let (id, _) = harness.link(peer, dialled: true)
        for index in 0..<10 {
            _ = harness.step(.beaconReceived(peer.node, Incarnation(1), address: "h\(index):7374"))
        }
        let effects = harness.step(.linkDown(id, reason: .transport("closed"))) + harness.wait(2)
        let limit = EngineLimits().beaconAddresses
        #expect(Set(effects.dialled) == Set((10 - limit..<10).map { "h\($0):7374" }))
    }

    @Test func `closes a link on a malformed, unsolicited or out-of-order message`() {
        for bytes in [
            // An unknown message type is an error if it is odd.
            [201],
            LinkMessage.syncAnswer(SyncMessage([.inSync([UInt8](repeating: 0, count: 16))]).encoded)
                .encoded,
            LinkMessage.syncTurn(SyncMessage([.inSync([UInt8](repeating: 0, count: 16))]).encoded)
                .encoded,
            LinkMessage.commits([1, 2]).encoded,
        ] {
            var harness = EngineHarness(own)
            let (id, _) = harness.link(peer, dialled: false)
            #expect(harness.step(.message(id, bytes)).closed == [id])
        }
    }

    @Test func `ignores an optional message of a later version`() {
        var harness = EngineHarness(own)
        let (id, _) = harness.link(peer, dialled: false)
        // An unknown message type is skipped if it is even.
        #expect(harness.step(.message(id, [200, 1, 2])).closed.isEmpty)
        #expect(harness.engine.counters[.messageUnknown] == 1)
    }

    @Test
    func `closes the link of a peer whose records fail their signatures three times a minute`()
        throws
    {
        var harness = EngineHarness(own)
        let (id, _) = harness.link(peer, dialled: false)
        let request = try #require(
            harness.step(.message(id, LinkMessage.commits(try mesh.message(peer).encoded).encoded))
                .ingested.first)
        var badSignatureOutcome = IngestOutcome()
        badSignatureOutcome.refusal = .badSignature
        #expect(harness.step(.ingested(id, request, badSignatureOutcome)).closed.isEmpty)
        let nextMessage = try mesh.message(peer)
        #expect(harness.ingest(id, nextMessage, badSignatureOutcome).closed.isEmpty)
        #expect(harness.ingest(id, nextMessage, badSignatureOutcome).closed == [id])
    }

    @Test
    func `pushes its own commits to all readers, and relays others between sites`()
        throws
    {
        var harness = EngineHarness(own)
        let (neighbourLink, _) = harness.link(peer, dialled: false)
        let (centreLink, _) = harness.link(centre, dialled: false)
        let notified = harness.step(.committed([try mesh.message(own)])).sent.map(\.id)
        #expect(Set(notified) == [neighbourLink, centreLink])
        // This node is the gateway, so it relays a neighbour's commit to the centre.
        var storedOutcome = IngestOutcome()
        storedOutcome.stored = 1
        storedOutcome.authorSite = "s1"
        storedOutcome.frontier = 1
        let neighbourCommit = try mesh.message(peer)
        #expect(
            harness.ingest(neighbourLink, neighbourCommit, storedOutcome).sent.contains {
                $0.id == centreLink
            })
        // The same commit from the centre is not echoed back.
        let echo = harness.ingest(centreLink, neighbourCommit, storedOutcome).sent
        #expect(
            !echo.contains { if case .commits = $0.message { $0.id == centreLink } else { false } })
        // The centre's own commit is relayed to the neighbour.
        storedOutcome.authorSite = "hq"
        let centreCommit = try mesh.message(centre)
        #expect(
            harness.ingest(centreLink, centreCommit, storedOutcome).sent.contains {
                $0.id == neighbourLink
            })
    }

    @Test func `stops pushing commits when the flow-control window is full`() throws {
        var limits = EngineLimits()
        limits.bytesInFlight = 100_000
        var harness = EngineHarness(own, limits: limits)
        let (id, _) = harness.link(peer, dialled: false)
        harness.finish(try harness.beginRound(on: id), on: id, peerLacks: 0)
        let largeCommit = try mesh.message(own, bytes: 60_000)
        var sentCount = 0
        for _ in 0..<10 { sentCount += harness.step(.committed([largeCommit])).sent.count }
        // The second 60 kB commit fills the 100 kB window, so the other eight are not pushed.
        #expect(sentCount == 2)
        #expect(harness.engine.counters[.pushOverLimit] == 8)
        #expect(harness.engine.peers.first?.recordsInFlight == 2)
        #expect(
            harness.engine.syncStates[peer.node]?.behind == 8, "the next round delivers them")
        _ = harness.step(.message(id, LinkMessage.credit(200_000).encoded))
        #expect(harness.engine.peers.first?.recordsInFlight == 0)
        #expect(harness.step(.committed([largeCommit])).sent.count == 1)
    }

    @Test func `backs off anti-entropy with a peer that never gets in sync`() {
        var harness = EngineHarness(own)
        let (id, linkEffects) = harness.link(peer, dialled: true)
        var syncTurns = 0
        var effects = linkEffects
        for _ in 0..<3600 {
            for effect in effects + harness.wait(1) {
                switch effect {
                case .send(_, .ping(let number)):
                    _ = harness.step(.message(id, LinkMessage.pong(number).encoded))
                case .store(.computeSync(_, let session, _)):
                    syncTurns += 1
                    _ = harness.step(.syncComputed(id, session, .outcome(SyncSession.Outcome())))
                    _ = harness.step(.message(id, LinkMessage.syncEnd.encoded))
                default: break
                }
            }
            effects = []
        }
        // The pauses grow to minutes, so the simulated hour has only a few rounds.
        #expect((4...16).contains(syncTurns))
    }

    @Test func `abandons a round to which the peer never responds, and begins another`() {
        var harness = EngineHarness(own)
        let (id, linkEffects) = harness.link(peer, dialled: true)
        guard let session = linkEffects.session else {
            Issue.record("no round began")
            return
        }
        var firstTurn = SyncSession.Outcome()
        firstTurn.reply = SyncMessage([.summary([UInt8](repeating: 0, count: 16), .all)])
        _ = harness.step(.syncComputed(id, session, .outcome(firstTurn)))
        var syncTurns = 0
        for _ in 0..<120 {
            for effect in harness.wait(1) {
                if case .send(_, .ping(let number)) = effect {
                    _ = harness.step(.message(id, LinkMessage.pong(number).encoded))
                }
                if case .store(.computeSync) = effect { syncTurns += 1 }
            }
        }
        #expect(syncTurns >= 1)
        #expect(harness.engine.counters[.syncUnanswered] == 1)
    }

    @Test func `tolerates one late response to an abandoned round`() {
        var harness = EngineHarness(own)
        let (id, linkEffects) = harness.link(peer, dialled: true)
        guard let session = linkEffects.session else {
            Issue.record("no round began")
            return
        }
        var firstTurn = SyncSession.Outcome()
        firstTurn.reply = SyncMessage([.summary([UInt8](repeating: 0, count: 16), .all)])
        _ = harness.step(.syncComputed(id, session, .outcome(firstTurn)))
        for _ in 0..<31 {
            for (_, message) in harness.wait(1).sent {
                guard case .ping(let number) = message else { continue }
                _ = harness.step(.message(id, LinkMessage.pong(number).encoded))
            }
        }
        #expect(harness.engine.counters[.syncUnanswered] == 1)
        let lateResponse = LinkMessage.syncAnswer(
            SyncMessage([.inSync([UInt8](repeating: 0, count: 16))]).encoded
        ).encoded
        #expect(harness.step(.message(id, lateResponse)).closed.isEmpty)
        #expect(harness.engine.counters[.syncLate] == 1)
        // Only one response was outstanding, so a second response is a protocol violation.
        #expect(harness.step(.message(id, lateResponse)).closed == [id])
    }

    @Test func `closes the link of a peer that sends more than it has credit for`() throws {
        var limits = EngineLimits()
        limits.bytesInFlight = 100_000
        var harness = EngineHarness(own, limits: limits)
        let (id, _) = harness.link(peer, dialled: false)
        let bytes = LinkMessage.commits(try mesh.message(peer, bytes: 50_000).encoded).encoded
        var closed: [LinkID] = []
        for _ in 0..<4 { closed += harness.step(.message(id, bytes)).closed }
        #expect(closed == [id])
        #expect(harness.engine.counters[.commitsOverCredit] == 1)
    }

    @Test func `closes its WAN link only once the gateway has one`() {
        var harness = EngineHarness(own)
        let (uplink, _) = harness.link(centre, dialled: true)
        let (neighbourLink, _) = harness.link(peer, dialled: false)
        #expect(harness.wait(1).closed.isEmpty)
        for (wan, expected) in [(Presence.WAN.untried, []), (.linked, [uplink])]
            as [(Presence.WAN, [LinkID])]
        {
            // The neighbour has the higher gateway priority.
            let presence = Presence(
                key: peerKey, mesh: EngineHarness.mesh,
                version: .init(incarnation: 1, counter: UInt64(wan.rawValue)), status: .alive,
                wan: wan, priority: 9, port: 7374)
            var writer = WireWriter()
            Rumour.encode([.presence(presence, address: nil)], to: &writer)
            _ = harness.step(.message(neighbourLink, LinkMessage.rumours(writer.bytes).encoded))
            #expect(Array(Set(harness.wait(1).closed)) == expected)
        }
    }

    @Test func `starts no round on a WAN link if the gateway has its own`() {
        var harness = EngineHarness(own)
        let (neighbourLink, _) = harness.link(peer, dialled: false)
        let presence = Presence(
            key: peerKey, mesh: EngineHarness.mesh, version: .init(incarnation: 1, counter: 1),
            status: .alive, wan: .linked, priority: 9, port: 7374)
        var writer = WireWriter()
        Rumour.encode([.presence(presence, address: nil)], to: &writer)
        _ = harness.step(.message(neighbourLink, LinkMessage.rumours(writer.bytes).encoded))
        let (uplink, effects) = harness.link(centre, dialled: true)
        #expect(effects.syncStepCount == 0)
        let later = harness.wait(0.2)
        #expect(later.closed == [uplink])
        #expect(later.syncStepCount == 0)
    }

    @Test func `tells its neighbours at once that it has a link with another site`() {
        var harness = EngineHarness(own)
        let (neighbourLink, _) = harness.link(peer, dialled: false)
        let (_, effects) = harness.link(centre, dialled: true)
        let notified = effects.sent.contains { id, message in
            guard id == neighbourLink, case .rumours(let bytes) = message else { return false }
            var reader = WireReader(bytes)
            return (try? Rumour.decode(from: &reader))?.contains { rumour in
                if case .presence(let presence, _) = rumour {
                    presence.node == EngineHarness.key.publicKey.node && presence.wan == .linked
                } else {
                    false
                }
            } == true
        }
        #expect(notified)
        #expect(effects.syncStepCount == 1)
    }

    @Test(arguments: [("s1", true), ("s1", false), ("hq", true)])
    func `resends only its own log, and only to a neighbour`(site: String, isOwn: Bool) throws {
        var harness = EngineHarness(own)
        let peer = mesh.identity("other", site: site, central: site == "hq").certificate
        let (id, _) = harness.link(peer, dialled: false)
        let log = try mesh.message(isOwn ? own : peer).log
        let effects = harness.step(.message(id, LinkMessage.backfill(log, 3...70).encoded))
        let reads = effects.compactMap {
            if case .store(.readStream(_, let request)) = $0 { request } else { nil }
        }
        let expected = StreamRequest.backfill(log.scope, log.author, after: 2, through: 70)
        #expect(reads == (site == "s1" && isOwn ? [expected] : []))
    }

    @Test func `sends nothing of a scope that the peer may not read`() throws {
        var harness = EngineHarness(own)
        let other = mesh.identity("other", site: "s2").certificate
        let (id, _) = harness.link(other, dialled: false)
        let message = try mesh.message(other)
        var outcome = IngestOutcome()
        let author = message.author
        outcome.replies = [
            .tail(Scope("prices@site/s1")!, author, after: 0),
            .tail(Scope("menu@all")!, author, after: 0),
        ]
        let reads = harness.ingest(id, message, outcome).compactMap { effect in
            if case .store(.readStream(_, let request)) = effect {
                request.scope?.description
            } else {
                nil
            }
        }
        #expect(reads == ["menu@all"])
        #expect(harness.engine.counters[.streamNotGranted] == 1)
    }

    @Test func `accepts only one unsolicited certificate from a peer`() {
        var harness = EngineHarness(own)
        let (id, linkEffects) = harness.link(peer, dialled: false)
        func saves(_ effects: [Effect]) -> Int {
            effects.count { if case .store(.saveCertificate) = $0 { true } else { false } }
        }
        // The engine saves the peer's own certificate when the link comes up.
        #expect(saves(linkEffects) == 1)
        _ = harness.step(.certificateVerified(id, peer))
        let unsolicited = LinkMessage.certificate(centre.encoded).encoded
        // The extra certificate may prove that another server has used this server's ticket.
        #expect(saves(harness.step(.message(id, unsolicited))) == 1)
        _ = harness.step(.certificateVerified(id, centre))
        #expect(saves(harness.step(.message(id, unsolicited))) == 0)
        #expect(harness.engine.counters[.certificateUnasked] == 1)
    }

    @Test func `does not dial a privileged port that a beacon advertises`() {
        var harness = EngineHarness(own)
        #expect(
            harness.step(.beaconReceived(peer.node, Incarnation(1), address: "h:22")).dialled
                .isEmpty)
        #expect(harness.wait(5).dialled.isEmpty)
        #expect(harness.engine.counters[.beaconPortRefused] == 1)
        let effects = harness.step(.beaconReceived(peer.node, Incarnation(1), address: "h:7374"))
        #expect((effects + harness.wait(5)).dialled == ["h:7374"])
    }

    @Test func `gives the same effects for the same seed and inputs`() throws {
        func trace() throws -> [String] {
            var harness = EngineHarness(own)
            let (id, linkEffects) = harness.link(peer, dialled: true)
            var effects = linkEffects
            for _ in 0..<50 {
                effects += harness.wait(1)
                effects += harness.step(.message(id, LinkMessage.ping(3).encoded))
            }
            return effects.compactMap { if case .store(.computeSync) = $0 { nil } else { "\($0)" } }
        }
        #expect(try trace() == trace())
    }
}
