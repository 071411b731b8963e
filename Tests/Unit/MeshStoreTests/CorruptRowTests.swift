// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshSQLite
import MeshStore
import MeshTesting
import MeshTrust
internal import Synchronization
import Testing

private let policies: [String: NamespacePolicy] = [
    "menu": .menu, "orders": .orders, "prices": .prices,
]

private let menu = Scope("menu@all")!
private let prices = Scope("prices@site/s1")!

/// Each test corrupts rows with SQL, so that page checksums stay valid and only the store's own
/// checks can notice. The store must repair itself, locally or by a sync (`reconcile`) with a peer.
///
/// In the SQL, `batch` holds commits by their `first` sequence number, `node` and `root` hold
/// Merkle trees, `place` is a tree node's index in its level, `id` is a record's hash, `sum` is a
/// row's checksum, and `gone` marks a superseded record.
@Suite struct `Repair of corrupt rows` {
    private let mesh: TestMesh
    private let centre: Store
    private let identity: DataDirectory.Identity

    init() async throws {
        mesh = try TestMesh()
        centre = try await mesh.centre(policies)
        identity = mesh.identity("site")
    }

    /// Opens the site's store and syncs it with the centre.
    private func syncedStore() async throws -> Store {
        let store = try mesh.store(identity)
        #expect(try await store.reconcile(with: centre) != nil)
        return store
    }

    @Test func `the scrubber removes a corrupt record, and a peer supplies it again`() async throws
    {
        for index in 0..<20 { try await centre.put(menu, "k\(index)", "value \(index)") }
        let store = try await syncedStore()
        store.close()
        // Alter the bytes in a way that SQLite cannot detect.
        try mesh.corrupt(
            identity,
            "UPDATE record SET bytes = CAST(replace(bytes, 'value 7', 'VALUE 7') AS BLOB) WHERE key='k7'"
        )
        let reopened = try mesh.store(identity)
        try reopened.scrubAll()
        #expect(reopened.reader.statistics.counts.corrupt == 1)
        #expect(try reopened.text(menu, "k7") == nil)
        #expect(try reopened.reader.lostRecordCount() == 1)
        #expect(try await reopened.reconcile(with: centre) != nil)
        #expect(try reopened.text(menu, "k7") == "value 7")
        #expect(try reopened.reader.lostRecordCount() == 0)
        #expect(try reopened.root(of: menu) == centre.root(of: menu))
    }

    @Test func `a hole keeps only its own commit from being acknowledged`() async throws {
        let store = try await syncedStore()
        for index in 1...4 { try await store.put(prices, "k\(index)", "v") }
        let log = LogName(scope: prices, author: store.reader.author)
        store.close()
        try mesh.corrupt(identity, "DELETE FROM record WHERE key IN ('k1', 'k3')")
        let reopened = try mesh.store(identity)
        try reopened.scrubAll()
        let logs: LogReader = reopened.reader.logs
        let held: [UInt64] = try (1...5).filter { sequence in
            let dot = Dot(author: log.author, sequence: sequence)
            let request = PendingRequest(parts: [.init(scope: prices, dots: [dot])], time: nil)
            return try reopened.reader.pending.holds(request)
        }
        #expect(held == [2, 4])
        let last = Dot(author: log.author, sequence: 4)
        let shortened = PendingRequest.Part(scope: prices, dots: [last], isShortened: true)
        #expect(try !reopened.reader.pending.holds(PendingRequest(parts: [shortened], time: nil)))
        #expect(try logs.completeCommit(at: 3, of: log) == .incomplete)
        #expect(try logs.completeCommit(at: 5, of: log) == .unavailable)
    }

    /// The key of a lost row is unknown, so the change feed cannot report its removal. A new epoch
    /// tells the feed's consumers to start over.
    @Test func `a lost row starts a new feed epoch`() async throws {
        try await centre.put(menu, "k", "v")
        let store = try await syncedStore()
        store.close()
        try mesh.corrupt(identity, "DELETE FROM record WHERE key = 'k'")
        let reopened = try mesh.store(identity)
        let epoch = reopened.reader.epoch
        try reopened.scrubAll()
        #expect(try reopened.reader.lostRecordCount() == 1 && reopened.reader.epoch != epoch)
    }

    @Test(arguments: ["sum = sum + 1", "sum = 0, id = zeroblob(32)", "id = zeroblob(32)"])
    func `a value with a corrupt checksum or hash can be read and overwritten`(sql: String)
        async throws
    {
        let store = try await syncedStore()
        try await store.put(prices, "k", "v")
        try await store.put(prices, "other", "v")
        store.close()
        try mesh.corrupt(identity, "UPDATE record SET \(sql) WHERE key='k'")
        let reopened = try mesh.store(identity)
        #expect(try reopened.text(prices, "k") == "v")
        reopened.writer.waitUntilIdle()
        #expect(reopened.reader.statistics.counts.corrupt == 1)
        #expect(try reopened.text(prices, "k") == "v")
        #expect(try await reopened.reconcile(with: centre) != nil)
        #expect(try centre.text(prices, "k") == "v")
        try await reopened.put(prices, "k", "w")
        #expect(try await reopened.reconcile(with: centre) != nil)
        #expect(try centre.values(prices, "k") == ["w"])
        #expect(try reopened.root(of: prices) == centre.root(of: prices))
        #expect(try reopened.reader.lostRecordCount() == 0)
    }

    @Test func `corrupt digests are recomputed, so anti-entropy converges`() async throws {
        let writes = try (0..<900).map { Write(.put, try RecordKey("k/\($0)"), body: [7]) }
        _ = try await centre.writer.write(WriteRequest(scope: menu, writes: writes))
        let store = try await syncedStore()
        let root = try store.root(of: menu)
        store.close()
        try mesh.corrupt(identity, "UPDATE node SET hash = zeroblob(31) || x'07' WHERE place = 3")
        try mesh.corrupt(identity, "UPDATE node SET hash = zeroblob(31) || x'07' WHERE level = 1")
        let reopened = try mesh.store(identity)
        // A write recomputes the upper tree levels from the stored, corrupt nodes.
        try await centre.put(menu, "k/5", "again")
        #expect(try await reopened.reconcile(with: centre) != nil)
        #expect(try reopened.root(of: menu) == centre.root(of: menu))
        #expect(try reopened.root(of: menu) != root)
        #expect(try await reopened.reconcile(with: centre)?.rounds == 1)
    }

    @Test func `a corrupt certificate is replaced when a peer presents it`() async throws {
        var store = try await syncedStore()
        store.close()
        try mesh.corrupt(identity, "UPDATE certificate SET bytes = zeroblob(40)")
        store = try mesh.store(identity)
        #expect(try store.reader.certificates.all(of: centre.reader.author.node).isEmpty)
        try store.reader.certificates.add(centre.reader.identity.certificate)
        #expect(
            try store.reader.certificates.all(of: centre.reader.author.node) == [
                centre.reader.identity.certificate
            ])
        try await centre.put(menu, "k", "v")
        #expect(try await store.reconcile(with: centre) != nil)
        #expect(try store.text(menu, "k") == "v")
    }

    @Test func `the scrubber restores a corrupt certificate from its local copy`()
        async throws
    {
        var store = try await syncedStore()
        let gone = mesh.identity("gone").certificate
        try store.reader.certificates.add(gone)
        store.close()
        try mesh.corrupt(identity, "UPDATE certificate SET bytes = zeroblob(40)")
        store = try mesh.store(identity)
        #expect(try store.reader.certificates.all(of: gone.node).isEmpty)
        try store.scrubAll()
        #expect(try store.reader.certificates.all(of: gone.node) == [gone])
    }

    @Test func `a lost unreplicated commit is restored from the head of its log`()
        async throws
    {
        let store = try await syncedStore()
        try await store.put(prices, "a", "only here")
        store.close()
        try mesh.corrupt(
            identity,
            "DELETE FROM batch WHERE scope = (SELECT id FROM scope WHERE name = 'prices@site/s1')")
        let reopened = try mesh.store(identity)
        // The record is still readable, and the scrubber finds its header in the log's head.
        #expect(try reopened.text(prices, "a") == "only here")
        try reopened.scrubAll()
        #expect(try reopened.reader.lostRecordCount() == 0)
        #expect(try await reopened.reconcile(with: centre) != nil)
        #expect(try centre.text(prices, "a") == "only here")
    }

    @Test func `corrupt unreplicated commits are signed again by their author`()
        async throws
    {
        let store = try await syncedStore()
        for index in 1...6 { try await store.put(prices, "k\(index)", "only here \(index)") }
        store.close()
        // Corrupt the first commit, which has a stored copy, and two adjacent ones in the middle.
        try mesh.corrupt(
            identity,
            """
            UPDATE batch SET header = zeroblob(40) WHERE first IN (1, 3, 4) AND scope =
                (SELECT id FROM scope WHERE name = 'prices@site/s1')
            """)
        let reopened = try mesh.store(identity)
        try reopened.scrubAll()
        // Commit 1 is restored from its copy, so only commits 3 and 4 are signed again.
        #expect(reopened.reader.statistics.counts.commitsRebuilt == 2)
        #expect(try reopened.reader.lostRecordCount() == 0)
        #expect(try await reopened.reconcile(with: centre) != nil)
        for index in 1...6 {
            #expect(try centre.text(prices, "k\(index)") == "only here \(index)")
        }
        #expect(try reopened.root(of: prices) == centre.root(of: prices))
    }

    /// Removes a record from the index `record_dot`, but leaves it in the table.
    private func dropIndexEntry(of key: String) throws {
        try mesh.corrupt(
            identity,
            """
            CREATE TEMP TABLE row AS SELECT * FROM record WHERE key = '\(key)';
            CREATE TEMP TABLE entry AS SELECT * FROM sqlite_master WHERE name = 'record_dot';
            DELETE FROM record WHERE key = '\(key)';
            PRAGMA writable_schema = ON;
            DELETE FROM sqlite_master WHERE name = 'record_dot';
            PRAGMA writable_schema = RESET;
            INSERT INTO record SELECT * FROM row;
            PRAGMA writable_schema = ON;
            INSERT INTO sqlite_master SELECT * FROM entry;
            PRAGMA writable_schema = RESET;
            """)
    }

    @Test(arguments: [true, false])
    func `a corrupt index causes a rebuild that keeps unreplicated records`(byScrub: Bool)
        async throws
    {
        let store = try await syncedStore()
        for index in 1...3 { try await store.put(prices, "k\(index)", "only here \(index)") }
        store.close()
        try dropIndexEntry(of: "k2")
        let broken = try mesh.recovering(identity)
        if byScrub {
            #expect(throws: StoreError.self) { try broken.store.scrubAll() }
        } else {
            _ = try? await broken.store.reconcile(with: centre)
            broken.store.writer.waitUntilIdle()
        }
        #expect(broken.needsRestart)
        broken.store.close()
        let rebuilt = try mesh.recovering(identity).store
        #expect(try await rebuilt.reconcile(with: centre) != nil)
        for index in 1...3 {
            #expect(try centre.values(prices, "k\(index)") == ["only here \(index)"])
            #expect(try rebuilt.values(prices, "k\(index)") == ["only here \(index)"])
        }
    }

    @Test func `a log with a corrupt first commit still replicates to a new server`()
        async throws
    {
        for index in 1...3 { try await centre.put(menu, "k\(index)", "v\(index)") }
        try await centre.put(menu, "k1", "newer")
        let store = try await syncedStore()
        store.close()
        try mesh.corrupt(identity, "UPDATE batch SET header = zeroblob(40) WHERE first = 1")
        let reopened = try mesh.store(identity)
        try reopened.scrubAll()
        // The new server syncs only with the corrupt replica, as if the author were lost.
        let newcomer = try mesh.store(mesh.identity("late", site: "s2"))
        for one in try reopened.reader.certificates.all() {
            try newcomer.reader.certificates.add(one)
        }
        for _ in 0..<3 { _ = try await newcomer.reconcile(with: reopened) }
        #expect(try newcomer.text(menu, "k1") == "newer")
        for index in 2...3 { #expect(try newcomer.text(menu, "k\(index)") == "v\(index)") }
    }

    @Test func `the commits after a corrupt one are still streamed`() async throws {
        let store = try await syncedStore()
        let writer = PeerWriter(mesh.identity("till"))
        try store.reader.certificates.add(writer.identity.certificate)
        var (commits, previous): ([Commit], Digest?) = ([], nil)
        for sequence in 1...UInt64(600) {
            let record = try writer.record("k\(sequence)")
            commits.append(writer.commit(prices, [record], first: sequence, previous: previous))
            previous = commits.last?.header.id(in: mesh.root.meshID)
        }
        for start in stride(from: 0, to: 600, by: 200) {
            let part = Array(commits[start..<start + 200])
            #expect(try await store.receive(writer.run(part, after: UInt64(start))).hasAdvanced)
        }
        try mesh.corrupt(identity, "UPDATE batch SET sum = sum + 1 WHERE first = 20")
        var request: StreamRequest? = .tail(prices, writer.author, after: 0)
        var sent: Set<String> = []
        while let next = request {
            let chunk = try store.reader.streams.next(next)
            for record in chunk.messages.flatMap(\.commits).flatMap(\.records) {
                sent.insert(try Record(decoding: record).key.description)
            }
            request = chunk.rest
        }
        // Of the 600 commits, only the corrupt one may be missing.
        #expect(sent.count >= 599)
    }

    @Test(arguments: [true, false])
    func `a write does not supersede a version that corruption hid from it`(afterRestart: Bool)
        async throws
    {
        var store = try await syncedStore()
        try await store.put(prices, "a", "first")
        #expect(try await store.reconcile(with: centre) != nil)
        if afterRestart {
            store.close()
            store = try mesh.store(identity)
            try await store.put(prices, "b", "in the new life")
        }
        try mesh.corrupt(identity, "UPDATE record SET bytes = zeroblob(30) WHERE key = 'a'")
        #expect(try store.text(prices, "a") == nil)
        try await store.put(prices, "a", "second")
        for _ in 0..<3 { _ = try await store.reconcile(with: centre) }
        for one in [store, centre] {
            #expect(try Set(one.values(prices, "a")) == ["first", "second"])
        }
    }

    @Test(arguments: [
        "UPDATE record SET id = zeroblob(32), bytes = zeroblob(30)", "DELETE FROM record",
    ])
    func `the rest of an unreplicated commit replicates after adjacent rows are lost`(
        sql: String
    ) async throws {
        let store = try await syncedStore()
        let writes = try (10..<50).map { Write(.put, try RecordKey("k\($0)"), body: [7]) }
        _ = try await store.writer.write(WriteRequest(scope: prices, writes: writes))
        store.close()
        // This is about one disk page of records.
        try mesh.corrupt(identity, "\(sql) WHERE key BETWEEN 'k20' AND 'k39'")
        let reopened = try mesh.store(identity)
        try reopened.scrubAll()
        #expect(try await reopened.reconcile(with: centre) != nil)
        #expect(try centre.reader.liveCount(in: prices) == 20)
        #expect(try centre.root(of: prices) == reopened.root(of: prices))
    }

    @Test func `the corrupt hash of an intact record is repaired locally`() async throws {
        let writes = try (0..<20).map { Write(.put, try RecordKey("k\($0)"), body: [7]) }
        _ = try await centre.writer.write(WriteRequest(scope: menu, writes: writes))
        let root = try centre.root(of: menu)
        centre.close()
        try mesh.corrupt(
            centre.reader.identity, "UPDATE record SET id = zeroblob(32) WHERE key='k7'")
        let reopened = try mesh.store(centre.reader.identity)
        try reopened.scrubAll()
        #expect(try reopened.reader.lostRecordCount() == 0)
        #expect(try reopened.root(of: menu) == root)
        #expect(try reopened.reader.liveCount(in: menu) == 20)
    }

    @Test(arguments: [
        "root SET root = zeroblob(32)", "log SET head = zeroblob(32)",
        "record SET id = zeroblob(32) WHERE gone IS NOT NULL",
    ])
    func `a corrupt log root, head or superseded hash does not block replication`(sql: String)
        async throws
    {
        let store = try await syncedStore()
        let batch = try ["a", "b"].map { Write(.put, try RecordKey($0), body: Array("1".utf8)) }
        _ = try await store.writer.write(WriteRequest(scope: prices, writes: batch))
        try await store.put(prices, "a", "2")
        let root = try store.root(of: prices)
        store.close()
        try mesh.corrupt(identity, "UPDATE \(sql)")
        let reopened = try mesh.store(identity)
        try reopened.scrubAll()
        let newcomer = try mesh.store(mesh.identity("late"))
        #expect(try await newcomer.reconcile(with: reopened) != nil)
        #expect(try newcomer.root(of: prices) == root && newcomer.text(prices, "b") == "1")
    }

    /// The correct merge kind is 1 (register). Kind 2 is a log, and kind 9 does not exist.
    @Test(arguments: ["merge = 2", "merge = 9", "merge = 2, sum = 0"])
    func `a corrupt merge kind is restored from the commit's policy`(sql: String)
        async throws
    {
        let store = try await syncedStore()
        try await store.put(prices, "k", "old")
        store.close()
        try mesh.corrupt(identity, "UPDATE record SET \(sql) WHERE key='k'")
        let reopened = try mesh.store(identity)
        try reopened.scrubAll()
        #expect(try reopened.values(prices, "k") == ["old"])
        try await reopened.put(prices, "k", "new")
        #expect(try reopened.values(prices, "k") == ["new"])
    }
}
