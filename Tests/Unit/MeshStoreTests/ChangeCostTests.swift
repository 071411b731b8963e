// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshSQLite
@testable import MeshStore
import MeshTesting
import MeshTrust
import Synchronization
import Testing

/// A snapshot of a database that has only revocations.
private struct RevocationRows: TrustRows {
    let rows: [[UInt8]]

    func revocationRows() -> [[UInt8]] { rows }
    func certificateRows(of node: NodeID) -> [[UInt8]] { [] }
    func certificateRows() -> [(node: NodeID?, bytes: [UInt8])] { [] }
    func setCertificateRow(of node: NodeID, hash: Digest, to bytes: [UInt8]?) {}
}

/// An operator's changes to site groups and revocations of servers accumulate for ever. The store
/// caches them, so that a new one costs the same however many exist. The caches must stay correct.
@Suite struct `Group changes and revocations` {
    private let mesh: TestMesh

    init() throws { mesh = try TestMesh() }

    /// Adds the sites with these numbers to a group, in one transaction.
    private func add(_ sites: Range<Int>, at store: Store) async throws {
        let writes: [Write] = try sites.map { number in
            let change = FleetChange(
                .membership(group: "north", site: "shop\(number)", isMember: true), created: 1,
                key: mesh.enrol, mesh: mesh.root.meshID)
            return Write(.put, try RecordKey("\(change.id)"), body: change.encoded)
        }
        _ = try await store.writer.write(WriteRequest(scope: FleetChange.scope, writes: writes))
    }

    private func revoke(_ number: UInt8, at store: Store) async throws {
        let revocation = Revocation(
            of: TestMesh.bytes(number, 1), created: 1, reason: "", cutoffs: [], key: mesh.revoke,
            mesh: mesh.root.meshID)
        _ = try await withCheckedThrowingContinuation { continuation in
            store.writer.revocations.add(revocation) { continuation.resume(with: $0) }
        }
    }

    private func revoked(at store: Store) throws -> [UInt8] {
        let logs: RevokedLogs = try store.reader.read { try $0.fetch(ReadSet()).revokedLogs }
        return (0..<9).filter { logs.contains(TestMesh.bytes($0, 1) as NodeID) }
    }

    /// The keys that are read for one change, a batch of changes, a revocation and an idle hour.
    private func keyReads(afterChanges count: Int) async throws -> [Int] {
        let (identity, records) = (mesh.identity("a\(count)"), DictionaryRecords(root: mesh.root))
        let store = try Store(
            records: records, localState: SQLiteLocalState(path: mesh.path(identity)),
            identity: identity,
            lock: nil, wallMilliseconds: { 1_700_000_000_000 })
        defer { store.close() }
        let republisher = Republisher(writer: store.writer)
        var totals: [Int] = []
        func finishStep(atSecond second: Int64) {
            store.writer.waitUntilIdle()
            republisher.nextPass(now: Instant(nanoseconds: second * 1_000_000_000))?()
            totals.append(records.keyReadCount)
        }
        try await add(0..<count, at: store)
        finishStep(atSecond: 0)
        try await add(100..<101, at: store)
        finishStep(atSecond: 1)
        // With 70 keys, the transaction reports the whole scope as changed instead of each key.
        try await add(200..<270, at: store)
        finishStep(atSecond: 2)
        try await revoke(1, at: store)
        finishStep(atSecond: 3)
        finishStep(atSecond: 3600)
        // The single change and the batch of 70 were added to the initial changes.
        #expect(store.reader.fleetConfig.state.changes.count == count + 71)
        return zip(totals.dropFirst(), totals).map { $0 - $1 }
    }

    @Test func `need the same number of reads however many changes came before`() async throws {
        let (few, many) = (
            try await keyReads(afterChanges: 3), try await keyReads(afterChanges: 30)
        )
        #expect(few == many && few[0] > 0)
    }

    @Test func `report only the new changes to observers`() async throws {
        let store = try mesh.store(mesh.identity("a"))
        defer { store.close() }
        let sizes = Mutex<[Int]>([])
        var observers = StoreObservers()
        observers.fleetChanged = { state in sizes.withLock { $0.append(state.changes.count) } }
        store.observe(observers)
        try await add(0..<5, at: store)
        try await add(5..<6, at: store)
        store.writer.waitUntilIdle()
        #expect(sizes.withLock { $0 } == [5, 1])
    }

    @Test func `do not grow the revocation cache beyond its byte limit`() {
        let revocation = Revocation(
            of: TestMesh.bytes(1, 1), created: 1, reason: "", cutoffs: [], key: mesh.revoke,
            mesh: mesh.root.meshID)
        let hashes: [Digest] = ["a", "a", "b", "c"].map { Blake2b.hash(Array($0.utf8)) }
        var cache = RevocationCache(byteLimit: 2 * revocation.encoded.count)
        for hash in hashes { cache.insert(revocation, hash: hash) }
        let isCached: [Bool] = hashes.map { cache[$0] != nil }
        #expect(isCached == [true, true, true, false])
    }

    @Test func `do not read earlier revocations again`() async throws {
        let identity = mesh.identity("a")
        let store = try mesh.store(identity)
        defer { store.close() }
        try await revoke(1, at: store)
        store.writer.waitUntilIdle()
        // A store that read the table again would forget the first revocation.
        try mesh.corrupt(identity, "DELETE FROM revocation")
        try await revoke(2, at: store)
        #expect(try revoked(at: store) == [1, 2])
    }

    @Test func `are reloaded by the writer if a stale reader filled the cache`() throws {
        let trust = TrustDirectory(root: mesh.root, ownCertificate: mesh.identity("a").certificate)
        let node: NodeID = mesh.identity("b").certificate.node
        let revocation = Revocation(
            of: node, created: 1, reason: "", cutoffs: [], key: mesh.revoke, mesh: mesh.root.meshID)
        let current = RevocationRows(rows: [revocation.encoded])
        try trust.prepareForWriting(current)
        trust.forgetRevocations()
        #expect(try trust.revokedLogs(RevocationRows(rows: [])).isEmpty)
        try trust.prepareForWriting(current)
        #expect(try trust.revokedLogs(current).contains(node))
    }

    @Test func `are not served from the cache once their row is corrupt`() async throws {
        let identity = mesh.identity("a")
        let store = try mesh.store(identity)
        defer { store.close() }
        try await revoke(1, at: store)
        store.writer.waitUntilIdle()
        #expect(try store.reader.allRevocations().count == 1)
        try mesh.corrupt(identity, "UPDATE revocation SET bytes = zeroblob(length(bytes))")
        #expect(try store.reader.allRevocations().isEmpty)
    }
}
