// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshSQL
import MeshStore
internal import MeshTrust
internal import Synchronization

/// Measures the throughput of durable writes, compared with plain SQLite storing the same rows.
enum WriteBench {
    static let runs = 5

    static func run() async throws -> [String: Any] {
        let fixture = try BenchFixture()
        defer { fixture.remove() }
        let store = try await store(fixture, "a")
        let encrypted = try await Self.store(
            fixture, "b", storageKey: StorageCipher(BenchFixture.key().seed))
        let plain = try plainDatabase(fixture)
        var results: [String: [Double]] = [:]
        for run in 0..<runs {
            results["durable_single_per_s", default: []].append(
                try await perSecond(300) { try await writeSerially(fixture, store, 300, "s\(run)") }
            )
            results["durable_64_clients_per_s", default: []].append(
                try await perSecond(64 * 100) {
                    try await writeConcurrently(fixture, store, "c\(run)")
                })
            var cpu = Measure.cpuSeconds()
            results["batch_1000_records_per_s", default: []].append(
                try await perSecond(20_000) { try await writeBatches(fixture, store, "b\(run)") })
            results["batch_cpu_us_per_record", default: []].append(
                (Measure.cpuSeconds() - cpu) / 20_000 * 1e6)
            cpu = Measure.cpuSeconds()
            results["sealed_batch_1000_records_per_s", default: []].append(
                try await perSecond(20_000) {
                    try await writeBatches(fixture, encrypted, "b\(run)")
                })
            results["sealed_batch_cpu_us_per_record", default: []].append(
                (Measure.cpuSeconds() - cpu) / 20_000 * 1e6)
            results["raw_sqlite_batch_1000_per_s", default: []].append(
                try await perSecond(20_000) { try insertPlain(plain, "b\(run)") })
        }
        store.close()
        encrypted.close()
        let medians = results.mapValues { Measure.rounded(Measure.median($0)) }
        var result: [String: Any] = medians
        let ratios = zip(
            results["batch_1000_records_per_s"] ?? [], results["raw_sqlite_batch_1000_per_s"] ?? [])
        let encryptedRates = zip(
            results["sealed_batch_1000_records_per_s"] ?? [],
            results["batch_1000_records_per_s"] ?? [])
        result["sealed_to_plain_batch_ratio"] = Measure.rounded(
            Measure.median(encryptedRates.map { $0 / $1 }))
        result["batch_to_raw_ratio"] = Measure.rounded(Measure.median(ratios.map { $0 / $1 }))
        let gains = zip(
            results["durable_64_clients_per_s"] ?? [], results["durable_single_per_s"] ?? [])
        result["clients_to_single_ratio"] = Measure.rounded(Measure.median(gains.map { $0 / $1 }))
        return result
    }

    /// Creates a store in which the benchmark's namespace is defined.
    private static func store(
        _ fixture: BenchFixture, _ name: String, storageKey: StorageCipher? = nil
    ) async throws -> Store {
        let store = try fixture.store(
            "\(fixture.directory)/\(name)", fixture.identity(name), storageKey: storageKey)
        let key = try NamespacePolicy.key(of: fixture.scope.namespace)
        let write = Write(.put, key, body: fixture.signedPolicy(fixture.scope.namespace))
        _ = try await store.writer.write(
            WriteRequest(scope: NamespacePolicy.scope, writes: [write]))
        return store
    }

    private static func perSecond(_ count: Int, _ body: () async throws -> Void) async rethrows
        -> Double
    {
        Double(count) / (try await Measure.seconds(body))
    }

    static let body = [UInt8](repeating: 0x61, count: 300)

    static func key(_ run: String, _ index: Int) -> String {
        "\(run)/\(Blake2b.hash(Array("\(index)".utf8)).description.prefix(16))"
    }

    private static func write(_ run: String, _ index: Int) throws -> Write {
        Write(.put, try RecordKey(key(run, index)), contentType: "text/plain", body: body)
    }

    private static func writeSerially(
        _ fixture: BenchFixture, _ store: Store, _ count: Int, _ run: String
    )
        async throws
    {
        for index in 0..<count {
            _ = try await store.writer.write(
                WriteRequest(scope: fixture.scope, writes: [try write(run, index)]))
        }
    }

    private static func writeConcurrently(_ fixture: BenchFixture, _ store: Store, _ run: String)
        async throws
    {
        try await withThrowingTaskGroup(of: Void.self) { group in
            for client in 0..<64 {
                group.addTask { try await writeSerially(fixture, store, 100, "\(run)-\(client)") }
            }
            try await group.waitForAll()
        }
    }

    private static func writeBatches(_ fixture: BenchFixture, _ store: Store, _ run: String)
        async throws
    {
        for start in stride(from: 0, to: 20_000, by: 1000) {
            let writes = try (start..<start + 1000).map { try write(run, $0) }
            _ = try await store.writer.write(WriteRequest(scope: fixture.scope, writes: writes))
        }
    }

    private static func plainDatabase(_ fixture: BenchFixture) throws -> DatabasePool {
        let pool = try DatabasePool(path: "\(fixture.directory)/plain", readerCount: 1)
        try pool.withWriter { db in
            try db.execute(sql: "PRAGMA synchronous = FULL")
            try db.execute(sql: "PRAGMA wal_autocheckpoint = 4000")
            try db.execute(sql: "CREATE TABLE plain(key TEXT PRIMARY KEY, type TEXT, value BLOB)")
        }
        return pool
    }

    private static func insertPlain(_ pool: DatabasePool, _ run: String) throws {
        for start in stride(from: 0, to: 20_000, by: 1000) {
            try pool.write { db in
                for index in start..<start + 1000 {
                    try db.run(
                        "INSERT INTO plain VALUES(?, ?, ?)", .text(key(run, index)),
                        .text("text/plain"), .bytes(body))
                }
            }
        }
    }
}
