// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshStore

/// Measures the CPU time of an anti-entropy round between two servers that hold many logs.
///
/// A scope has one log for each server and writer generation, and a reboot starts a generation.
enum LogsBench {
    static let logs = 30_000
    static let runs = 21

    static func run() async throws -> [String: Any] {
        let fixture = try BenchFixture()
        defer { fixture.remove() }
        Measure.log("making two stores of \(logs) logs")
        let stores = (
            try fixture.store("\(fixture.directory)/a", fixture.identity("a")),
            try fixture.store("\(fixture.directory)/b", fixture.identity("b"))
        )
        let writer = fixture.identity("w")
        let policy = try fixture.policyCommit(writer)
        for store in [stores.0, stores.1] {
            for known in [writer, stores.0.reader.identity, stores.1.reader.identity] {
                try store.reader.certificates.add(known.certificate)
            }
            _ = try await store.writer.ingest([policy])
        }
        for start in stride(from: 1, through: logs, by: 500) {
            let messages = try (start..<start + 500).map { number in
                let record = Record(
                    kind: .put, stamp: HybridTime(UInt64(number) << 16),
                    key: try RecordKey("k/\(number)"), context: .empty, contentType: "text/plain",
                    body: [7])
                return fixture.message(
                    writer, fixture.scope, generation: UInt64(number) << 20, first: 1,
                    previous: .zero,
                    [record]
                ).0
            }
            for store in [stores.0, stores.1] {
                for outcome in try await store.writer.ingest(messages) where outcome.stored != 1 {
                    fatalError("refused")
                }
            }
        }
        for store in [stores.0, stores.1] { try store.reader.readDigests { _ in } }
        var inSync: [Double] = []
        var afterWrite: [Double] = []
        for run in 0..<runs {
            inSync.append(try reconcile(stores, isInSync: true))
            let write = Write(.put, try RecordKey("w/\(run)"), body: [7])
            _ = try await stores.0.writer.write(WriteRequest(scope: fixture.scope, writes: [write]))
            afterWrite.append(try reconcile(stores, isInSync: false))
            for chunk in try ownCommits(stores.0) { _ = try await stores.1.writer.ingest(chunk) }
        }
        stores.0.close()
        stores.1.close()
        return [
            "logs": logs, "in_step_cpu_ms_a_side": Measure.rounded(Measure.median(inSync)),
            "after_one_write_cpu_ms_a_side": Measure.rounded(Measure.median(afterWrite)),
        ]
    }

    private static func ownCommits(_ store: Store) throws -> [[CommitsMessage]] {
        let scope = Scope(namespace: "stock", audience: .all)
        return [try store.reader.streams.next(.tail(scope, store.reader.author, after: 0)).messages]
    }

    /// Runs one anti-entropy round, and returns the mean CPU milliseconds of the two sides.
    private static func reconcile(_ stores: (Store, Store), isInSync: Bool) throws -> Double {
        let salt = Salt(Sodium.random(32))
        var initiator = SyncSession(role: .initiator, salt: salt) { _ in true }
        var responder = SyncSession(role: .responder, salt: salt) { _ in true }
        let begin = cpuMilliseconds()
        var message = try stores.0.reader.readDigests { try initiator.begin($0) }
        while true {
            let response = try stores.1.reader.readDigests {
                try responder.receive(try SyncMessage(decoding: message.encoded), $0)
            }
            let outcome = try stores.0.reader.readDigests {
                try initiator.receive(try SyncMessage(decoding: response.reply.encoded), $0)
            }
            if outcome.isInSync || outcome.reply.parts.isEmpty {
                guard outcome.isInSync == isInSync else { fatalError("unexpected sync result") }
                return (cpuMilliseconds() - begin) / 2
            }
            message = outcome.reply
        }
    }

    private static func cpuMilliseconds() -> Double {
        var time = timespec()
        clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time)
        return Double(time.tv_sec) * 1000 + Double(time.tv_nsec) / 1e6
    }
}
