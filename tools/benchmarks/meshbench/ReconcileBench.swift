// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshSQL
import MeshStore

/// Measures the bytes and round trips that anti-entropy needs to find how two stores differ.
///
/// Both stores are on disk, with a million records by eight authors. Messages are encoded as on a
/// link, but framing and encryption are not counted, as in the figures of other systems.
/// *Scattered* differences are lost records, half of them on each side. *Tails* are the writes of
/// both sides during a network partition.
enum ReconcileBench {
    static let authors = 8
    static let perAuthor = 125_000
    static let runs = 5

    static func run() async throws -> [String: Any] {
        let fixture = try BenchFixture()
        defer { fixture.remove() }
        Measure.log("making two stores of \(authors * perAuthor) records")
        let sides = (fixture.identity("a"), fixture.identity("b"))
        let paths = ("\(fixture.directory)/a", "\(fixture.directory)/b")
        try await fill(fixture, sides, paths)
        var rows: [[String: Any]] = []
        for (kind, count) in [
            ("tails", 0), ("tails", 20_000), ("scattered", 1), ("scattered", 10),
            ("scattered", 100), ("scattered", 1_000), ("scattered", 10_000),
        ] {
            var bytes: [Double] = []
            var trips: [Double] = []
            for run in 0..<runs {
                let copies = (paths.0 + "-copy", paths.1 + "-copy")
                try copy(paths.0, copies.0)
                try copy(paths.1, copies.1)
                let stores = (
                    try fixture.store(copies.0, sides.0), try fixture.store(copies.1, sides.1)
                )
                if kind == "tails" {
                    try await writeTail(fixture, stores.0, count / 2, "a")
                    try await writeTail(fixture, stores.1, count / 2, "b")
                } else {
                    try loseRecords(fixture, stores, copies, count, seed: UInt64(run + 1))
                }
                let (moved, roundTrips) = try reconcile(stores.0, stores.1, expecting: count, kind)
                bytes.append(Double(moved))
                trips.append(Double(roundTrips))
                stores.0.close()
                stores.1.close()
            }
            rows.append([
                "n": authors * perAuthor, "kind": kind, "d": count,
                "bytes": Int(Measure.median(bytes)), "round_trips": Int(Measure.median(trips)),
            ])
            Measure.log(
                "\(kind) \(count): \(Int(Measure.median(bytes))) B, \(Int(Measure.median(trips))) round trips"
            )
        }
        return ["rows": rows]
    }

    private static func fill(
        _ fixture: BenchFixture, _ sides: (DataDirectory.Identity, DataDirectory.Identity),
        _ paths: (String, String)
    ) async throws {
        let stores = (try fixture.store(paths.0, sides.0), try fixture.store(paths.1, sides.1))
        for author in 0..<authors {
            let identity = fixture.identity("w\(author)")
            var messages = try fixture.log(
                identity, "w\(author)", count: perAuthor, bytes: 16, perCommit: 1000)
            if author == 0 { messages.insert(try fixture.policyCommit(identity), at: 0) }
            for store in [stores.0, stores.1] {
                try store.reader.certificates.add(identity.certificate)
                for start in stride(from: 0, to: messages.count, by: 16) {
                    let part = Array(messages[start..<min(start + 16, messages.count)])
                    for outcome in try await store.writer.ingest(part) where outcome.refusal != nil
                    {
                        fatalError("refused: \(String(describing: outcome.refusal))")
                    }
                }
            }
        }
        for store in [stores.0, stores.1] {
            try store.reader.certificates.add(sides.0.certificate)
            try store.reader.certificates.add(sides.1.certificate)
            try store.reader.readDigests { _ in }
            store.close()
        }
    }

    private static func copy(_ from: String, _ to: String) throws {
        for suffix in ["", "-wal", "-shm"] {
            try? FileManager.default.removeItem(atPath: to + suffix)
        }
        try FileManager.default.copyItem(atPath: from, toPath: to)
    }

    /// Writes `count` records, half to new keys and half to existing ones.
    private static func writeTail(
        _ fixture: BenchFixture, _ store: Store, _ count: Int, _ side: String
    )
        async throws
    {
        for start in stride(from: 0, to: count, by: 1000) {
            let writes = try (start..<min(start + 1000, count)).map { index in
                let key =
                    index % 2 == 0
                    ? "w\(index % 8)/\(index * 11 + (side == "a" ? 0 : 5))" : "new/\(side)/\(index)"
                return Write(
                    .put, try RecordKey(key), contentType: "text/plain", body: Array(side.utf8))
            }
            _ = try await store.writer.write(WriteRequest(scope: fixture.scope, writes: writes))
        }
    }

    private static func loseRecords(
        _ fixture: BenchFixture, _ stores: (Store, Store), _ paths: (String, String), _ count: Int,
        seed: UInt64
    ) throws {
        var generator = SeededGenerator(seed: seed)
        let logs = try stores.0.reader.readDigests { try $0.trie(of: fixture.scope).states }.sorted
        {
            $0.author < $1.author
        }
        var chosen: Set<Dot> = []
        while chosen.count < count {
            let log = logs[Int(generator.next() % UInt64(logs.count))]
            chosen.insert(Dot(author: log.author, sequence: generator.next() % log.frontier + 1))
        }
        let dots = chosen.sorted { ($0.sequence, $0.author) < ($1.sequence, $1.author) }
        for (side, store, path) in [(0, stores.0, paths.0), (1, stores.1, paths.1)] {
            let part = dots.indices.filter { $0 % 2 == side }.map { dots[$0] }
            try corrupt(part, path)
            // The scrub finds and removes the corrupt records.
            var cursor = ScrubCursor.beginning
            repeat {
                cursor = try store.reader.scrubber.step(after: cursor).next
            } while cursor != .beginning
            store.writer.waitUntilIdle()
            guard try store.reader.lostRecordCount() == part.count else {
                fatalError("damage was missed")
            }
        }
    }

    /// Corrupts records through a second database connection, bypassing the store.
    private static func corrupt(_ dots: [Dot], _ path: String) throws {
        let database = try DatabasePool(path: path)
        try database.write { db in
            for dot in dots {
                try db.run(
                    """
                    UPDATE record SET bytes = x'00' WHERE sequence = ? AND author =
                    (SELECT id FROM author WHERE node = ? AND life = ?)
                    """,
                    .int(Int64(dot.sequence)), .bytes(dot.author.node.array),
                    .int(Int64(bitPattern: dot.author.generation.value)))
            }
        }
        database.close()
    }

    /// Runs one session to its end and checks that exactly the differences were found.
    private static func reconcile(
        _ first: Store, _ second: Store, expecting count: Int, _ kind: String
    ) throws -> (bytes: Int, trips: Int) {
        let salt = Salt(Sodium.random(32))
        var initiator = SyncSession(role: .initiator, salt: salt) { _ in true }
        var responder = SyncSession(role: .responder, salt: salt) { _ in true }
        var bytes = 0
        var trips = 0
        var found = 0
        var message = try first.reader.readDigests { try initiator.begin($0) }
        while true {
            let request = message.encoded
            bytes += request.count
            trips += 1
            let response = try second.reader.readDigests {
                try responder.receive(try SyncMessage(decoding: request), $0)
            }
            found += differenceCount(response.streams)
            let reply = response.reply.encoded
            bytes += reply.count
            let outcome = try first.reader.readDigests {
                try initiator.receive(try SyncMessage(decoding: reply), $0)
            }
            found += differenceCount(outcome.streams)
            if outcome.isInSync || outcome.reply.parts.isEmpty { break }
            message = outcome.reply
        }
        let expected = kind == "tails" && count > 0 ? 2 : count
        guard found == expected else { fatalError("found \(found) differences of \(expected)") }
        return (bytes, trips)
    }

    /// Counts the differences that a session found: one for each log tail or single record.
    private static func differenceCount(_ streams: [StreamRequest]) -> Int {
        streams.reduce(0) { sum, stream in
            guard case .dots(_, _, let entries) = stream else { return sum + 1 }
            return sum + entries.reduce(0) { $0 + $1.bits.bits.nonzeroBitCount }
        }
    }
}
