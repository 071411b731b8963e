// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Testing

private let prices = Scope("prices@site/s1")!

/// Superseded records are retained so that a revocation can restore them. Trimming deletes those
/// beyond a capacity, in a transaction that it shares with other jobs.
@Suite struct `Trimming the undo history` {
    @Test func `does not skip a revocation in the same transaction`()
        async throws
    {
        let mesh = try TestMesh()
        let centre = try await mesh.centre(["prices": .prices])
        let store = try mesh.store(mesh.identity("store"))
        #expect(try await store.reconcile(with: centre) != nil)
        // Overwrite one key until a trim is nearly due, which is at 1/64 above the capacity. Each
        // version is estimated to take 64 bytes more than its body.
        let body = [UInt8](repeating: 1, count: 60_000)
        let write = WriteRequest(
            scope: prices, writes: [Write(.put, try RecordKey("k"), body: body)])
        let capacity = UndoClass.own.capacity.bytes
        for _ in 1..<(capacity + capacity / 64) / (body.count + 64) {
            _ = try await store.writer.write(write)
        }
        // One of these writes exceeds the capacity. The next transaction notices that, and queues a
        // trim, which shares a transaction with the second revocation.
        for number in 0..<6 {
            // Each "thief" is a stolen server that writes one key, which its revocation must
            // remove.
            let revocations = try ["a", "b"].map { name in
                let thief = PeerWriter(mesh.identity("thief-\(number)\(name)"))
                try store.reader.certificates.add(thief.identity.certificate)
                return (
                    thief.message(prices, [try thief.record(name, "thief's")]),
                    Revocation(
                        of: thief.author.node, created: 1, reason: "", cutoffs: [],
                        key: mesh.revoke,
                        mesh: mesh.root.meshID)
                )
            }
            for (message, _) in revocations { _ = try await store.receive(message) }
            _ = try await withCheckedThrowingContinuation { continuation in
                store.writer.write(write) { _ in
                    store.writer.revocations.add(revocations[0].1) { _ in
                        store.writer.revocations.add(revocations[1].1) {
                            continuation.resume(with: $0)
                        }
                    }
                }
            }
            store.writer.waitUntilIdle()
            for name in ["a", "b"] { #expect(try store.values(prices, name) == []) }
        }
        #expect(store.reader.statistics.counts.supersededTrimmed > 0)
    }

    @Test func `drops only as many large values as the small ones displace`()
        async throws
    {
        let mesh = try TestMesh()
        let centre = try await mesh.centre(["prices": .prices])
        let store = try mesh.store(mesh.identity("store"))
        #expect(try await store.reconcile(with: centre) != nil)
        let capacity = UndoClass.own.capacity.bytes
        let large = [UInt8](repeating: 1, count: 60_000)
        let key = try RecordKey("large")
        // Fill the capacity with large versions, allowing 100 bytes of overhead for each.
        for _ in 0...capacity / 60_100 {
            _ = try await store.writer.write(
                WriteRequest(scope: prices, writes: [Write(.put, key, body: large)]))
        }
        let small = try (0..<1000).map { number in
            Write(.put, try RecordKey("small/\(number)"), body: [UInt8](repeating: 2, count: 100))
        }
        for _ in 0..<9 {
            _ = try await store.writer.write(WriteRequest(scope: prices, writes: small))
        }
        store.writer.waitUntilIdle()
        let dropped = store.reader.statistics.counts.supersededTrimmed
        // The 8,000 superseded small values take about 1.6 MB, and a large one takes 60 KB.
        #expect((1...40).contains(dropped), "\(dropped) were dropped")
    }

    @Test(.enabled(if: runsSlowTests))
    func `drops two attackers' junk, but not the honest values that they overwrote`() async throws {
        let mesh = try TestMesh()
        let centre = try await mesh.centre(["prices": .prices])
        let store = try mesh.store(mesh.identity("store"))
        let honest = try mesh.store(mesh.identity("honest"))
        #expect(try await honest.reconcile(with: centre) != nil)
        for keys in 0..<200 { try await honest.put(prices, "soup/\(keys)", "4") }
        #expect(try await honest.reconcile(with: centre) != nil)
        #expect(try await store.reconcile(with: centre) != nil)
        var thieves = ["one", "other"].map { Thief(PeerWriter(mesh.identity($0))) }
        for thief in thieves {
            try store.reader.certificates.add(thief.writer.identity.certificate)
        }

        let stolen = try (0..<200).map { number in
            let old = try #require(
                try store.reader.get(try RecordKey("soup/\(number)"), in: prices))
            return try thieves[0].writer.record(
                "soup/\(number)", "0", seen: old.versions.map(\.dot))
        }
        _ = try await store.receive(thieves[0].message(stolen))
        // They overwrite each other, in changing writer generations, for three times the capacity.
        let body = String(repeating: "x", count: 60_000)
        var seen: [Dot] = []
        for round in 0..<3 * UndoClass.others.capacity.bytes / body.utf8.count {
            let number = round % 2
            if round % 50 < 2 { thieves[number].beginGeneration() }
            let junk = try thieves[number].writer.record("junk", body, seen: seen)
            #expect(try await store.receive(thieves[number].message([junk])).stored == 1)
            seen = [thieves[number].last]
        }
        store.writer.waitUntilIdle()
        // Only about a third of the junk versions fit, so the rest must have been dropped.
        #expect(store.reader.statistics.counts.supersededTrimmed > 800)
        for thief in thieves {
            let revocation = Revocation(
                of: thief.writer.author.node, created: 1, reason: "", cutoffs: [], key: mesh.revoke,
                mesh: mesh.root.meshID)
            _ = try await withCheckedThrowingContinuation { continuation in
                store.writer.revocations.add(revocation) { continuation.resume(with: $0) }
            }
        }
        let restored = try (0..<200).count { try store.values(prices, "soup/\($0)") == ["4"] }
        #expect(restored == 200)
    }
}

/// A stolen server that signs arbitrary records, in any number of writer generations.
private struct Thief {
    private(set) var writer: PeerWriter
    private var written: UInt64 = 0
    private var previous: Digest?

    init(_ writer: PeerWriter) { self.writer = writer }

    var last: Dot { writer.dot(written) }

    mutating func beginGeneration() {
        writer = PeerWriter(writer.identity, generation: writer.author.generation.value + 1)
        (written, previous) = (0, nil)
    }

    mutating func message(_ records: [Record]) -> CommitsMessage {
        let commit = writer.commit(prices, records, first: written + 1, previous: previous)
        written += UInt64(records.count)
        previous = commit.header.id(in: writer.identity.root.meshID)
        return writer.run([commit])
    }
}
