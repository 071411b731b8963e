// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshStore
import MeshTrust

/// Measures how CPU time, file size and message size grow with the number of reboots.
///
/// Each reboot starts a writer generation, which adds a log to every scope that the server writes.
enum RestartBench {
    /// The reboot counts to measure: a day, a quarter, a year and five years of daily reboots.
    private static let measuredStarts = [1, 90, 365, 2000]
    private static let writes = 50
    private static let counterScope = Scope(namespace: "left", audience: .all)

    static func run() async throws -> [String: Any] {
        let fixture = try BenchFixture()
        defer { fixture.remove() }
        let (identity, path) = (fixture.identity("till"), "\(fixture.directory)/till")
        var store = try fixture.store(path, identity)
        _ = try await store.writer.ingest([try fixture.policyCommit(identity)])
        let counters = NamespacePolicy(audience: .all, writers: .any, merge: .counter)
        let document = PolicyDocument(
            of: counterScope.namespace, counters, created: 1, key: fixture.enrolKey,
            mesh: fixture.root.meshID)
        let define = Write(
            .put, try NamespacePolicy.key(of: counterScope.namespace), body: document.encoded)
        _ = try await store.writer.write(
            WriteRequest(scope: NamespacePolicy.scope, writes: [define]))
        var results: [String: Any] = [:]
        for start in 1...(measuredStarts.last ?? 1) {
            store.close()
            let begin = Measure.cpuSeconds()
            store = try fixture.store(path, identity)
            try await write(store, start)
            guard measuredStarts.contains(start) else { continue }
            let first = Measure.cpuSeconds() - begin
            for _ in 0..<writes { try await write(store, start) }
            let later = (Measure.cpuSeconds() - begin - first) / Double(writes)
            let before = Measure.cpuSeconds()
            for round in 0..<writes {
                // Use a new consumer each time, because its bookmark is cached until the next
                // write.
                _ = try store.reader.bookmarks.make(
                    at: store.reader.lastPosition, of: "\(round)",
                    since: store.reader.corruptionEvents
                ) { $0 == BenchFixture.scope }
            }
            let bookmarkTime = (Measure.cpuSeconds() - before) / Double(writes)
            let size = try FileManager.default.attributesOfItem(atPath: path)[.size] as? Int ?? 0
            results["\(start)"] = [
                "first_write_cpu_ms": Measure.rounded(first * 1000),
                "later_write_cpu_ms": Measure.rounded(later * 1000),
                "follower_place_cpu_ms": Measure.rounded(bookmarkTime * 1000),
                "price_logs_compared": try store.reader.readDigests {
                    try $0.trie(of: BenchFixture.scope).states.count
                },
                "file_kb": size / 1024,
                "price_bytes_told": try replicatedBytes(store, BenchFixture.scope),
                "sale_bytes_told": try replicatedBytes(store, counterScope),
            ]
            Measure.log("\(start): \(results["\(start)"] ?? "")")
        }
        store.close()
        return results
    }

    /// The size of the messages that replicate the current writer generation to a peer.
    private static func replicatedBytes(_ store: Store, _ scope: Scope) throws -> Int {
        try store.reader.streams.next(.tail(scope, store.reader.author, after: 0)).messages.reduce(
            0
        ) {
            $0 + $1.encoded.count
        }
    }

    /// Updates a price and decrements a stock counter.
    private static func write(_ store: Store, _ start: Int) async throws {
        let price = Write(.put, try RecordKey("tea"), body: Array("\(start)".utf8))
        _ = try await store.writer.write(WriteRequest(scope: BenchFixture.scope, writes: [price]))
        let sold = Write(.increment(-1), try RecordKey("tea"))
        let name = Hex.encode(Sodium.random(8))
        _ = try await store.writer.write(
            WriteRequest(
                scope: counterScope, writes: [sold],
                idempotency: (name: name, request: Blake2b.hash(Array(name.utf8)))))
    }
}
