// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshTesting
import Testing

private let prices = Scope(namespace: "prices", audience: .site("s1"))

private func author(_ number: UInt64) -> Author {
    Author(node: .zero, generation: WriterGeneration(number))
}

/// Drives one barrier in virtual time, and plays its store and its replica.
private final class Source {
    var barrier: Barrier = Barrier(scope: prices, target: .remote)
    var now: Instant = Instant(nanoseconds: 0)
    var replica: SigningKey
    var epoch: UInt64 = 1
    private var nonce: UInt64 = 0

    init(isUrgent: Bool = true) throws {
        try Sodium.start()
        replica = TestMesh.key(1, 1)
        request(isUrgent: isUrgent)
    }

    var pause: Duration? { barrier.nextDue?.since(now) }

    func request(isUrgent: Bool = true) {
        let since: Instant = now
        now = now.advanced(by: .milliseconds(1))
        barrier.request(since: since, isUrgent: isUrgent, now: now)
    }

    /// Waits until the barrier is due.
    func next() -> Barrier.Step? {
        now = max(now, barrier.nextDue ?? now)
        return barrier.poll(now: now)
    }

    func read() throws -> PageRequest {
        let request: PageRequest? = if case .read(let request) = next() { request } else { nil }
        return try #require(request)
    }

    func send() throws -> Probe {
        let probe: Probe? = if case .send(let probe) = next() { probe } else { nil }
        return try #require(probe)
    }

    /// Answers a read with a page that lists one record of each log, at `ends`, and sends it.
    func probe(
        _ ends: [UInt64] = [], isLast: Bool = true, for request: PageRequest? = nil
    ) throws -> Probe {
        let request: PageRequest = try request ?? read()
        var page = StatePage(
            scope: prices, condition: CopyCondition(isFilled: true, hasHoles: false))
        page.trie = AuthorTrie([LogState(author: author(0), frontier: 9, root: .zero)])
        page.listing.root = page.trie?.root
        if request.content != .digest {
            page.start = request.cursors
            page.isContinuation = !request.cursors.positions.isEmpty
            page.listing.logs = ends.enumerated().map {
                ScopeListing.Log(author: author(UInt64($0)), sequences: [$1], hash: .zero)
            }
            page.ends = ends
            page.isLast = isLast
        }
        nonce += 1
        barrier.didRead(page, nonce: nonce, now: now)
        return try send()
    }

    @discardableResult
    func reply(
        to probe: Probe, isEqual: Bool = false, isBehind: Bool = true, covered: [Bool] = []
    ) -> Barrier.Pass? {
        var coverage = Coverage()
        coverage.isEqual = isEqual
        coverage.isBehind = isBehind
        coverage.covered = covered
        return barrier.receive(
            ProbeReply(to: probe.listing, coverage, epoch: epoch, key: replica, mesh: .zero),
            now: now)
    }

    /// Answers the first probe, so that pages follow.
    func findDigestsDifferent() throws { #expect(reply(to: try probe()) == nil) }
}

@Suite struct `A barrier` {
    @Test func `passes on equal digests, and then asks only about newer records`() throws {
        let source = try Source()
        let first: PageRequest = try source.read()
        #expect(first.content == .digest)
        let pass = source.reply(to: try source.probe(for: first), isEqual: true)
        #expect(pass?.holder == source.replica.publicKey.node)
        #expect(source.pause == nil)
        source.request()
        let second: PageRequest = try source.read()
        #expect(second.content == .records)
        #expect(second.cursors.positions == [author(0): 9])
    }

    @Test func `passes only when the last page is covered`() throws {
        let source = try Source()
        try source.findDigestsDifferent()
        #expect(source.reply(to: try source.probe([4], isLast: false), covered: [true]) == nil)
        let request: PageRequest = try source.read()
        #expect(request.content == .digestAndRecords)
        #expect(request.cursors.positions == [author(0): 4])
        #expect(source.reply(to: try source.probe([8], for: request), covered: [true]) != nil)
    }

    @Test(arguments: [[true, false], [true]])
    func `moves only the cursors of logs that the reply calls covered`(covered: [Bool]) throws {
        let source = try Source()
        try source.findDigestsDifferent()
        #expect(
            source.reply(to: try source.probe([4, 6]), isBehind: false, covered: covered) == nil)
        #expect(try source.read().cursors.positions == [author(0): 4])
    }

    @Test func `repeats a probe with growing pauses while the replica is behind`() throws {
        let source = try Source()
        try source.findDigestsDifferent()
        let probe: Probe = try source.probe([4])
        for milliseconds in [5, 10, 20, 40, 80, 160, 320] {
            source.reply(to: probe, covered: [false])
            #expect(source.pause == .milliseconds(milliseconds))
            #expect(try source.send() == probe)
        }
        source.reply(to: probe, covered: [false])
        #expect(try source.probe([5]).lane == probe.lane + 1)
    }

    @Test func `ignores the reply to an earlier listing of the same records`() throws {
        let source = try Source()
        try source.findDigestsDifferent()
        let old: Probe = try source.probe([4])
        source.reply(to: old, isBehind: false, covered: [false])
        let new: Probe = try source.probe([4])
        #expect(source.reply(to: old, covered: [true]) == nil)
        #expect(source.reply(to: new, covered: [true]) != nil)
    }

    @Test(arguments: ["epoch", "holder"])
    func `discards its cursors when the replica changes`(change: String) throws {
        let source = try Source()
        source.reply(to: try source.probe(), isEqual: true)
        source.request()
        if change == "epoch" { source.epoch += 1 } else { source.replica = TestMesh.key(2, 2) }
        #expect(source.reply(to: try source.probe([10]), covered: [true]) == nil)
        let request: PageRequest = try source.read()
        #expect(request.content == .digest)
        #expect(request.cursors.positions.isEmpty)
    }

    @Test func `runs again for a request that came after its snapshot`() throws {
        let source = try Source()
        let probe: Probe = try source.probe()
        let readAt: Instant = source.now
        source.request()
        #expect(source.reply(to: probe, isEqual: true)?.asOf == readAt)
        #expect(source.reply(to: try source.probe())?.asOf == source.now)
        #expect(source.pause == nil)
    }

    @Test func `tries the next lane after eight probes without a reply`() throws {
        let source = try Source()
        let lanes: [UInt8] = try [source.probe().lane] + (0..<9).map { _ in try source.send().lane }
        #expect(lanes == [0, 0, 0, 0, 0, 0, 0, 0, 1, 1])
    }

    @Test(arguments: [(true, 19), (false, 2)])
    func `stops probing when it has lingered`(isUrgent: Bool, probeCount: Int) throws {
        let source = try Source(isUrgent: isUrgent)
        _ = try source.probe()
        let repeats: Int = (0..<100).count { _ in source.next() != nil }
        #expect(1 + repeats == probeCount)
        #expect(source.now.since(Instant(nanoseconds: 0)) >= Barrier.lingerTime)
        #expect(!source.barrier.isWanted)
    }

    @Test func `shortens a long pause when a client begins to wait`() throws {
        let source = try Source(isUrgent: false)
        _ = try source.probe()
        source.request()
        #expect(source.pause == .milliseconds(500))
    }

    @Test func `reads again after the store has failed`() throws {
        let source = try Source()
        _ = try source.read()
        #expect(source.pause == nil)
        source.barrier.didRead(nil, nonce: 1, now: source.now)
        #expect(source.pause == .milliseconds(500))
        #expect(source.reply(to: try source.probe(), isEqual: true) != nil)
    }
}
