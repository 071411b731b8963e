// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Testing

private let orders: Scope = Scope("orders@site/s1")!

/// Revoking a server removes its records. The store archives them for 30 days, up to 16 MiB, so
/// that an operator can recover the genuine ones.
@Suite struct DiscardTests {
    private let mesh: TestMesh
    private let writer: PeerWriter

    init() throws {
        mesh = try TestMesh()
        writer = PeerWriter(mesh.identity("till"), generation: 1)
    }

    private func define(_ retention: Retention, version: UInt64, at store: Store) async throws {
        let write: Write = try mesh.define(
            "orders", .orders, retention: retention, created: 1_600_000_000_000 + version)
        _ = try await store.writer.write(
            WriteRequest(scope: NamespacePolicy.scope, writes: [write]))
    }

    /// Returns a store that has received one commit per range, and then their author's revocation.
    private func discard(
        _ ranges: [ClosedRange<UInt64>], _ kind: StoreKind = .dictionary, text: String = "a secret"
    ) async throws -> Store {
        let store: Store = try kind.open(mesh, mesh.identity("centre", site: "hq", central: true))
        try await define(.forever, version: 0, at: store)
        try store.reader.certificates.add(writer.identity.certificate)
        var last: CommitHeader?
        for range in ranges {
            let commit: Commit = writer.commit(
                orders, try range.map { try writer.record("k\($0)", text) },
                first: range.lowerBound,
                previous: last?.id(in: mesh.root.meshID))
            #expect(try await store.receive(writer.run([commit], after: last?.last)).hasAdvanced)
            last = commit.header
        }
        let revocation = Revocation(
            of: writer.author.node, created: 1, reason: "", cutoffs: [], key: mesh.revoke,
            mesh: mesh.root.meshID)
        _ = try await withCheckedThrowingContinuation { continuation in
            store.writer.revocations.add(revocation) { continuation.resume(with: $0) }
        }
        return store
    }

    /// Runs retention as if `day` days had passed, and counts the records left in the archive.
    /// Nothing may expire unless the clock is confirmed (`isTrusted`).
    private func count(at store: Store, onDay day: UInt64, isTrusted: Bool = true) throws -> Int {
        var clock = PurgeConditions()
        clock.now = store.reader.nowMs + day * 86_400_000
        clock.isClockConfirmed = isTrusted
        var purger = Purger(store.writer)
        try purger.run(clock) {}
        return try DiscardedRecords(store.reader).all(in: "orders").count
    }

    @Test(arguments: StoreKind.allCases)
    func `revoked records of a sparse log are archived for 30 days, encrypted if the store is`(
        kind: StoreKind
    )
        async throws
    {
        // The log has 8 records, with gaps between their sequence numbers.
        let store: Store = try await discard([1...2, 256...258, 513...513, 90_000...90_001], kind)
        defer { store.close() }
        #expect(try store.text(orders, "k1") == nil)
        for day: UInt64 in [0, 29] {
            let page: [UInt8] = try #require(
                try store.reader.read { try $0.metadata(DiscardArchive.metadataKey(ofPage: 0)) })
            #expect(
                String(decoding: page, as: UTF8.self).contains("secret")
                    == (store.reader.cipher == nil))
            #expect(try count(at: store, onDay: day) == 8)
        }
        #expect(try count(at: store, onDay: 9000, isTrusted: false) == 8)
        #expect(try count(at: store, onDay: 30) == 0)
        #expect(try DiscardedRecords(store.reader).pageTable().isEmpty)
    }

    @Test(arguments: [Retention.dropped, .period(RetentionPeriod("2d")!)])
    func `the archive follows the namespace's retention`(retention: Retention) async throws {
        let store: Store = try await discard([1...2])
        #expect(try count(at: store, onDay: 0) == 2)
        try await define(retention, version: 1, at: store)
        #expect(try count(at: store, onDay: 2) == 0)
        #expect(try DiscardedRecords(store.reader).pageTable().isEmpty)
    }

    @Test(.enabled(if: runsSlowTests))
    func `records that do not fit in the archive are counted`() async throws {
        let store: Store = try await discard(
            (1...260).map { $0...$0 }, text: String(repeating: "x", count: 65_536))
        // 16 MiB would hold 256 values of 64 KiB, but each record has some overhead.
        #expect(try DiscardedRecords(store.reader).all(in: "orders").count == 255)
        #expect(try DiscardedRecords(store.reader).pageTable().overflowCount == 5)
    }
}
