// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshLink
import Testing

private func randomBytes(_ count: Int, seed: UInt64 = 1, mask: UInt8 = 255) -> [UInt8] {
    var random = SeededGenerator(seed: seed)
    return (0..<count).map { _ in UInt8(truncatingIfNeeded: random.next()) & mask }
}

private func records(_ namespace: String, _ body: [UInt8]) -> [UInt8] {
    var writer = WireWriter()
    writer.scope(Scope(namespace: namespace, audience: .all))
    return LinkMessage.commits(writer.bytes + body).encoded
}

/// Two multiplexers on a rate-limited link with an unlimited queue, in virtual time.
private final class SimulatedPath {
    var sender: Multiplexer
    var receiver: Multiplexer
    private(set) var delivered: [[UInt8]] = []
    private let rate: Int
    private let delay = Duration.seconds(1)
    private var now = Instant(nanoseconds: 0)
    private var idleAt = Instant(nanoseconds: 0)
    private var forward: [(at: Instant, bytes: [UInt8])] = []
    private var back: [(at: Instant, bytes: [UInt8])] = []

    init(bytesPerSecond: Int = 8000, salt: UInt8 = 0) {
        rate = bytesPerSecond
        sender = Multiplexer(salt: Salt([salt]), codec: Zstd())
        receiver = Multiplexer(salt: Salt([salt]), codec: Zstd())
    }

    func run(seconds: Int) throws {
        for _ in 0..<seconds * 20 {
            while let bytes = sender.next(now: now) {
                idleAt = max(idleAt, now).advanced(by: .seconds(bytes.count) / rate)
                forward.append((idleAt.advanced(by: delay), bytes))
            }
            while let bytes = receiver.next(now: now) {
                back.append((now.advanced(by: delay), bytes))
            }
            now = now.advanced(by: .milliseconds(50))
            while let first = forward.first, first.at <= now {
                if let message = try receiver.receive(forward.removeFirst().bytes, now: now) {
                    delivered.append(message)
                }
            }
            while let first = back.first, first.at <= now {
                _ = try sender.receive(back.removeFirst().bytes, now: now)
            }
        }
    }
}

/// A multiplexer fragments and prioritises the messages of a WAN link, so that bulk data cannot
/// delay urgent records. In raw messages, the first byte is the type: 38 is content, 69 a fragment,
/// 71 an acknowledgement and 73 an announcement of blocks retained from an earlier link.
@Suite struct `A multiplexer` {
    @Test(arguments: [100, 30_000])
    func `gives carried links an eighth of a full line`(frameSize: Int) throws {
        let path = SimulatedPath()
        let frame = RelayFrame(
            call: 1, isReply: false, .data(randomBytes(frameSize), isLast: false))
        let carried = LinkMessage.tunnel(frame).encoded
        for _ in 0..<(600_000 / frameSize) { path.sender.send(carried) }
        path.sender.send(records("orders", randomBytes(700_000)))
        path.sender.send(LinkMessage.syncEnd.encoded)
        try path.run(seconds: 150)
        let end = try #require(path.delivered.firstIndex(of: LinkMessage.syncEnd.encoded))
        #expect((85_000...110_000).contains((end - 1) * carried.count))
    }

    /// The expected order is: the ordinary ping (7), the policies in `_mesh` (4), the short scope
    /// (3), the long scope (1, 2), the messages that must not overtake records (5, 6) and content
    /// (0).
    @Test func `sends control, policies, scopes in turn and then content`() throws {
        let messages: [[UInt8]] = [
            [38] + randomBytes(9000), records("backlog", randomBytes(90_000)),
            records("backlog", [1]),
            records("orders", randomBytes(5000)), records("_mesh", randomBytes(9000)),
            LinkMessage.syncEnd.encoded,
            LinkMessage.ping(LinkMessage.orderedPing).encoded, LinkMessage.ping(7).encoded,
        ]
        let path = SimulatedPath()
        for message in messages { path.sender.send(message) }
        try path.run(seconds: 30)
        #expect(
            path.delivered.compactMap { messages.firstIndex(of: $0) } == [7, 4, 3, 1, 2, 5, 6, 0])
        #expect(path.sender.bytesQueued == 0)
    }

    @Test(arguments: [4000, 8000, 32_000])
    func `saturates the link without letting its queue grow`(rate: Int) throws {
        let path = SimulatedPath(bytesPerSecond: rate)
        // Each message takes 10 s to transmit, so a saturated link delivers nine within 100 s.
        let backlog = records("backlog", randomBytes(rate * 10))
        for _ in 0..<20 { path.sender.send(backlog) }
        try path.run(seconds: 100)
        #expect(path.delivered.count == 9)
        // A new record overtakes the remaining 100 s of backlog.
        path.sender.send(records("orders", [1]))
        try path.run(seconds: 12)
        #expect(path.delivered.contains(records("orders", [1])))
    }

    @Test func `lets a status record and then an order pass a full window`() {
        let now = Instant(nanoseconds: 0)
        var sender = Multiplexer(salt: Salt([0]), codec: nil)
        sender.send([38] + randomBytes(90_000))
        while sender.next(now: now) != nil {}
        let messages = [records("_status", [1]), records("orders", [2])]
        for message in messages { sender.send(message) }
        #expect((0..<3).compactMap { _ in sender.next(now: now) } == messages)
    }

    /// Each partly sent message occupies one of 8 slots. The mask makes the random bytes all zero,
    /// partly compressible or incompressible.
    @Test(arguments: [UInt8(0), 15, 255])
    func `delivers more scopes than it has slots, at any compression ratio`(mask: UInt8) throws {
        let path = SimulatedPath(bytesPerSecond: 1_000_000)
        let messages = (0..<20).map { records("n\($0)", randomBytes($0 * 3001, mask: mask)) }
        for message in messages { path.sender.send(message) }
        try path.run(seconds: 60)
        #expect(path.delivered.compactMap { messages.firstIndex(of: $0) }.sorted() == Array(0..<20))
    }

    @Test(arguments: [true, false])
    func `delivers a large message over short-lived links only by resuming`(resumes: Bool) throws {
        let body = randomBytes(300_000)
        var retained = RetainedBlocks()
        var hasArrived = false
        // Each link lasts for about a quarter of the message, whose prefix differs every time.
        for attempt: UInt8 in 0..<8 where !hasArrived {
            let path = SimulatedPath(salt: attempt)
            if resumes { path.receiver.resume(from: retained.take(of: .zero)) }
            try path.run(seconds: 2)
            let message = records("products", randomBytes(Int(attempt), seed: 9) + body)
            path.sender.send(message)
            try path.run(seconds: 10)
            retained.keep(path.receiver.blocksToRetain, of: .zero)
            hasArrived = path.delivered == [message]
        }
        #expect(hasArrived == resumes)
    }

    @Test func `evicts the retained blocks of the peer that left first`() throws {
        let path = SimulatedPath()
        path.sender.send(records("products", randomBytes(90_000)))
        try path.run(seconds: 5)
        let blocks = path.receiver.blocksToRetain
        var reader = WireReader(randomBytes(32))
        let other: NodeID = try reader.bytes32()
        var retained = RetainedBlocks(limit: blocks.count)
        for peer in [.zero, other] { retained.keep(blocks, of: peer) }
        let counts = [retained.take(of: .zero).count, retained.take(of: other).count]
        #expect(counts == [0, blocks.count] && !blocks.isEmpty)
    }

    @Test func `rejects invalid input`() {
        // A fragment has its type, slot, last-fragment flag and encoding (0 plain, 1 compressed, 2
        // block numbers), and then the payload.
        let large: [UInt8] = [69, 0, 0, 0] + [UInt8](repeating: 38, count: 600_000)
        let hashes: [UInt8] = [73, 100] + randomBytes(800)
        let cases: [([[UInt8]], LinkError)] = [
            ([[69, 8, 0, 0]], .badMessage(.invalid("fragment header"))),
            ([[69, 0, 0, 3]], .badMessage(.invalid("fragment encoding"))),
            ([[69, 0, 0, 1, 9, 9]], .badPacking),
            ([[69, 0, 0, 2, 1, 0]], .unexpected("a reference to an unknown block")),
            ([[69, 0, 1, 0, 5]], .unexpected("a fragmented control message")),
            ([[71, 1, 0]], .unexpected("an acknowledgement")),
            // These exceed the limits of 1 MiB for a message and 2,048 announced blocks.
            ([large, large], .badLength(1_200_000)),
            (Array(repeating: hashes, count: 21), .badLength(2100)),
        ]
        for (messages, error) in cases {
            let path = SimulatedPath()
            #expect(throws: error) {
                for bytes in messages {
                    _ = try path.receiver.receive(bytes, now: Instant(nanoseconds: 0))
                }
            }
        }
    }
}
