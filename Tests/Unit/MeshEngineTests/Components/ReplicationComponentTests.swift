// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshLink
import MeshReplication
import MeshTesting
import MeshTrust
import Testing

@testable import MeshEngine

/// The suites in this file test the parts of replication without an engine. The fixture `f` is a
/// server of the site s1, and hq is the centre. Broadcast follows Plumtree: an eager link carries
/// new commits, and a lazy (pruned) one only announces them.
@Suite struct `The broadcast component` {
    private let f: Fixture
    private var broadcast = Broadcast(limits: EngineLimits(), tuning: EngineTuning())

    init() throws { f = try Fixture() }

    @Test mutating func `relays within a site only if the site is large`() throws {
        let (author, neighbour, centre) = (f.link(), f.link(), f.link(site: "hq"))
        for link in f.links.sorted { broadcast.add(link.id) }
        let message = try f.mesh.message(author.certificate)
        let source = Broadcast.Source(id: author.id, site: "s1", authorSite: "s1")
        let modes = [false, true].map { isLarge in
            [author, neighbour, centre].map {
                broadcast.mode(of: message, from: source, on: $0, isLargeSite: isLarge)
            }
        }
        // The rows are a small and a large site. The columns are the links to the author, the
        // neighbour and the centre. Nil means that nothing is sent on the link.
        #expect(modes == [[nil, nil, .eager], [nil, .eager, .eager]])
    }

    @Test mutating func `only announces on a pruned link`() throws {
        let link = f.link()
        broadcast.add(link.id)
        broadcast.receivePrune(on: link, &f.out)
        let message = try f.mesh.message(f.own)
        #expect(broadcast.mode(of: message, from: nil, on: link, isLargeSite: true) == .lazy)
    }

    /// A graft asks the peer to make a lazy link eager again.
    @Test(arguments: [false, true])
    mutating func `grafts unless an announced commit arrives in time`(arrives: Bool) throws {
        let link = f.link()
        let message = try f.mesh.message(link.certificate)
        broadcast.add(link.id)
        broadcast.receive(have: message.log, through: 1, on: link.id, now: f.now, &f.out)
        if arrives { broadcast.markSeen(message, &f.out) }
        f.advance(f.tuning.graftTimeout)
        _ = broadcast.graftIfOverdue(link.id, now: f.now, &f.out)
        #expect(f.messages(to: link) == (arrives ? [] : [.graft]))
    }
}

@Suite struct `The anti-entropy component` {
    private let f: Fixture
    private var rounds = AntiEntropy(limits: EngineLimits(), tuning: EngineTuning())

    init() throws { f = try Fixture() }

    private mutating func tick(_ link: Link) -> AntiEntropy.Action? {
        rounds.tick(
            link.id, isTransferring: false, liveness: Liveness(now: f.now), now: f.now, &f.out)
    }

    @Test mutating func `starts a round if it dialled the link, or else asks the peer to`() {
        let (dialled, accepted) = (f.link(dialled: true), f.link())
        for link in f.links.sorted { rounds.add(link, now: f.now) }
        rounds.requestRoundsEverywhere()
        let actions = [tick(dialled), tick(accepted)]
        #expect(actions == [.initiate, nil])
        #expect(f.messages(to: accepted) == [.syncPlease])
    }

    @Test mutating func `does not treat an invalidated round as proof of being in sync`() {
        let link = f.link(dialled: true)
        var inSyncOutcome = SyncSession.Outcome()
        inSyncOutcome.isInSync = true
        rounds.add(link, now: f.now)
        rounds.begin(
            on: link, answering: nil, skipping: [], awaiting: [], links: f.links, now: f.now,
            &f.out)
        let before = rounds.evaluate(inSyncOutcome, on: link.id)
        rounds.invalidateRound(on: link.id)
        let after = rounds.evaluate(inSyncOutcome, on: link.id)
        #expect(before == .inSync && after == .undecided)
    }

    /// A turn is a request in a round. Only the end that dialled the link may send turns.
    @Test mutating func `refuses a turn from the responder`() {
        let link = f.link(dialled: true)
        rounds.add(link, now: f.now)
        #expect(throws: PeerFault.violation(.unsolicitedSync, .syncRefused)) {
            try rounds.receive(request: SyncMessage().encoded, on: link, &f.out)
        }
    }
}

@Suite struct `The transfer components` {
    private let f: Fixture
    private var credentials = CredentialExchange(limits: EngineLimits())

    init() throws { f = try Fixture() }

    @Test func `read a stream only while the peer has credit`() throws {
        let (link, message) = (f.link(), try f.mesh.message(f.own))
        var sender = CommitSender(limits: EngineLimits())
        sender.add(link)
        sender.receive(window: 1, on: link.id)
        sender.send(message, encoded: message.encoded, to: link.id, &f.out)
        sender.queue([.tail(message.scope, message.author, after: 1)], to: link.id, &f.out)
        _ = f.effects()
        sender.readNext(for: link, &f.out)
        #expect(f.effects().isEmpty)
        sender.receive(credit: message.encoded.count, on: link.id, now: Instant(nanoseconds: 0))
        sender.readNext(for: link, &f.out)
        #expect(
            f.effects().contains {
                if case .store(.readStream(link.id, _)) = $0 { true } else { false }
            })
    }

    /// A message is parked while the store lacks something that it needs, here a revocation.
    @Test mutating func `retry a parked message when its dependency arrives`() throws {
        let link = f.link()
        let message = try f.mesh.message(link.certificate)
        var receiver = CommitReceiver(limits: EngineLimits(), tuning: f.tuning)
        receiver.add(link.id)
        try receiver.receive(commits: message.encoded, on: link, now: f.now, &f.out)
        let ingestRequest = try #require(f.effects().ingested.first)
        var outcome = IngestOutcome()
        outcome.waitsFor = .revocation
        _ = receiver.finishIngest(
            ingestRequest, outcome: outcome, on: link.id, credentials: &credentials, now: f.now,
            &f.out)
        _ = receiver.resume(after: .policy, &f.out)
        #expect(f.effects().isEmpty)
        _ = receiver.resume(after: .revocation, &f.out)
        #expect(f.effects().ingested.map(\.message.log) == [message.log])
    }

    /// If an author signs two commits with the same sequence number, one of them loses. It is
    /// offered to the author on every new link until the author has confirmed its receipt.
    @Test func `offer losing commits again only after an interrupted transfer`() {
        let link = f.link()
        var sender = LosingCommitSender(limits: EngineLimits(), tuning: f.tuning)
        func relinkAndOffer() -> Bool {
            sender.linkDown(link)
            sender.add(link.id)
            return sender.offer(to: link, now: f.now)
        }
        sender.restore([link.node])
        var offers = [relinkAndOffer(), relinkAndOffer()]
        sender.readNext(for: link, &f.out)
        sender.didRead(rest: nil, for: link.id)
        sender.requestConfirmation(on: link, &f.out)
        sender.confirmed(on: link, now: f.now)
        offers.append(relinkAndOffer())
        // Only the third link follows a transfer that the author has confirmed.
        #expect(offers == [true, true, false])
    }

    @Test func `push a new commit to the peers that may read it, and count it for absent ones`()
        throws
    {
        let (neighbour, _, absent) = (f.link(), f.link(site: "s2"), f.link())
        var replicator = Replicator(limits: EngineLimits(), tuning: f.tuning)
        for link in f.links.sorted { replicator.add(link, links: f.links, now: f.now, &f.out) }
        _ = f.links.remove(absent.id)
        let keepAlive = KeepAlive(limits: EngineLimits(), tuning: EngineTuning())
        replicator.linkDown(absent, keepAlive: keepAlive, links: f.links, now: f.now, &f.out)
        let message = try f.mesh.message(f.own)
        replicator.committed(message, links: f.links, isLargeSite: false, &f.out)
        #expect(f.effects().sent.map(\.id) == [neighbour.id])
        #expect(replicator.progress[absent.node]?.offlineBacklog == 1)
    }

    /// Rights are the amount that a server may subtract from a bounded counter. With a limit of
    /// one, a second request has no effect until the first is decided.
    @Test func `limit a peer's open requests for counter rights`() throws {
        var limits = EngineLimits()
        limits.rightsRequests = 1
        var broker = RightsBroker(own: f.own, limits: limits)
        let link = f.link()
        let request = RightsMessage(Scope("prices@site/s1")!, try RecordKey("k"), amount: 3).encoded
        func ask() throws -> Int {
            try broker.receive(
                request: request, on: link, own: f.own,
                now: Instant(nanoseconds: 0), &f.out)
            return f.effects().count
        }
        #expect(try [ask(), ask()] == [1, 0])
        broker.transferFinished(on: link.id)
        #expect(try ask() == 1)
    }
}
