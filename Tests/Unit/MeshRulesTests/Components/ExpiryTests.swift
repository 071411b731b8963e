// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import MeshRules
import Testing

private func node(_ number: UInt8) throws -> NodeID {
    var reader = WireReader([UInt8](repeating: number, count: 32))
    return try reader.bytes32()
}

/// A key with one concurrent version for each time to live. Nil is a version that never expires.
private func lifetime(_ seconds: UInt32?..., start: UInt64 = 1) throws -> KeyLifetime? {
    var versions: [StoredVersion] = []
    for ttl in seconds {
        let field: Extensions.Field? = ttl.map {
            Lifetime(seconds: $0, start: HybridTime(start)).field
        }
        let record = Record(
            kind: .put, stamp: HybridTime(start), key: try RecordKey("cart"), context: .empty,
            contentType: "", body: [], extensions: Extensions(field.map { [$0] } ?? []))
        let author = Author(node: try node(UInt8(versions.count)), generation: WriterGeneration(1))
        let version = RecordVersion(
            dot: Dot(author: author, sequence: 1), id: .zero, record: record, merge: .register)
        versions.append(StoredVersion(version, at: .beginning))
    }
    return KeyLifetime(versions)
}

/// A timer counts down a key's time to live in milliseconds of the server's uptime. Downtime counts
/// only between wall-clock readings that peers have confirmed, less a five-minute margin.
@Suite struct `An expiry timer` {
    /// Creates a timer, or updates `earlier`. `wallClock` is nil unless peers have confirmed it.
    private func timer(
        _ key: KeyLifetime?, after earlier: ExpiryTimer? = nil, uptime: UInt64,
        wallClock: UInt64? = nil
    ) throws -> ExpiryTimer {
        let stored: ExpiryTimer? = try earlier.map { try ExpiryTimer(decoding: $0.encoded) }
        return ExpiryTimer(
            try #require(key), in: Scope(namespace: "carts", audience: .all), continuing: stored,
            at: ExpiryTime(totalUptime: uptime, wallClock: wallClock))
    }

    @Test func `uses the longest lifetime of concurrent versions, if all have one`() throws {
        #expect(try timer(lifetime(10, 60), uptime: 500).nextCheck == 60_500)
        #expect(try lifetime(10, nil) == nil)
    }

    @Test func `starts again only for a renewal`() throws {
        let first: ExpiryTimer = try timer(lifetime(60), uptime: 0)
        #expect(try timer(lifetime(60), after: first, uptime: 9000).nextCheck == 60_000)
        #expect(try timer(lifetime(60, start: 2), after: first, uptime: 9000).nextCheck == 69_000)
    }

    @Test func `counts downtime between two confirmed readings with a margin`() throws {
        let key: KeyLifetime? = try lifetime(60)
        let withoutClock: ExpiryTimer = try timer(key, uptime: 0)
        let withClock: ExpiryTimer = try timer(
            key, after: withoutClock, uptime: 10_000, wallClock: 9_000_000)
        // At the first confirmed reading, 50 s were left. With the margin of 300 s, the key is due
        // 350 s later by the wall clock. Until then the timer keeps its original wake-up time.
        #expect(
            try timer(key, after: withClock, uptime: 11_000, wallClock: 9_349_999).nextCheck
                == 60_000)
        #expect(
            try timer(key, after: withClock, uptime: 11_000, wallClock: 9_350_000).nextCheck
                == 11_000)
    }
}

/// Servers take turns of five seconds to delete an expired key, so that usually only one does.
@Suite struct `The turn to expire a key` {
    /// Returns how many seconds after its deadline a key may be deleted by server 5, which is in
    /// `site`; nil if not within 1,000 seconds. Server 9 of the site "shop" wrote the key.
    private func turn(at site: String, shopPeers: [ExpiryTurns.Peer]?) throws -> Int? {
        let peers: [String: [ExpiryTurns.Peer]] = shopPeers.map { ["shop": $0] } ?? [:]
        let turns = ExpiryTurns(of: try node(5), at: site, uptime: .seconds(100), peers: peers)
        let writer: NodeID = try node(9)
        return (0..<1000).first {
            turns.mayExpire(writtenBy: writer, homeSite: "shop", overdue: .seconds($0))
        }
    }

    private func peer(_ number: UInt8, isAlive: Bool = true, synced: Duration? = nil) throws
        -> ExpiryTurns.Peer
    {
        ExpiryTurns.Peer(try node(number), isAlive: isAlive, syncAge: synced)
    }

    @Test func `passes from the writer to its neighbours in turn`() throws {
        // The writer (9) and the lower ID (1) go before server 5, and take five seconds each.
        #expect(try turn(at: "shop", shopPeers: [peer(9), peer(1), peer(7)]) == 10)
        #expect(try turn(at: "shop", shopPeers: [peer(9, isAlive: false), peer(7)]) == 0)
    }

    @Test func `falls to the centre only if the site is in sync or gone`() throws {
        // A site that has not synchronised since the deadline may have renewed the key. If it has
        // synchronised, the centre gives it 60 s to delete the key itself.
        #expect(try turn(at: "hq", shopPeers: [peer(9)]) == nil)
        #expect(try turn(at: "hq", shopPeers: [peer(9, synced: .seconds(2000))]) == nil)
        #expect(try turn(at: "hq", shopPeers: [peer(9, synced: .seconds(1))]) == 60)
        #expect(try turn(at: "hq", shopPeers: nil) == 0)
    }
}
