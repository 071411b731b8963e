// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshReplication
import MeshRules
import MeshSQLite
import MeshStore
import MeshTesting
import Testing

/// Tests the database's periodic upkeep (`maintain`), which vacuums free pages and deletes unused
/// author rows, and the invalidation of read caches.
///
/// `MenuServer` is a test store that writes numbered keys to the scope `menu@all`. Its `remove`
/// corrupts and quarantines records by sequence number. `mesh.corrupt` runs SQL without the store's
/// knowledge, and the table `batch` holds commits. `CacheOnly.attempt` returns nil on a cache miss.
@Suite struct HousekeepingTests {
    private static let mebibyte = 1 << 20

    /// Leaves free pages before the server's newest records.
    private func freePages(_ mebibytes: Int, in server: MenuServer) async throws {
        try server.mesh.corrupt(
            server.identity, "CREATE TABLE filler AS SELECT zeroblob(\(mebibytes * Self.mebibyte))")
        try await server.write(.put, 0..<200, size: 1000)
        try server.mesh.corrupt(server.identity, "DROP TABLE filler")
    }

    private func fileSize(_ server: MenuServer, _ suffix: String = "") throws -> Int {
        let path = server.mesh.path(server.identity) + suffix
        return try #require(FileManager.default.attributesOfItem(atPath: path)[.size] as? Int)
    }

    @Test func `the vacuum proceeds in bounded steps and keeps a reserve while busy`() async throws
    {
        let server = try await MenuServer()
        defer { server.store.close() }
        try await freePages(22, in: server)
        // A busy server frees 4 MiB per call, and keeps about 16 MiB for its next writes.
        let before = try server.store.reader.diskBytes()
        try server.storage.maintain(isIdle: false)
        #expect(try (before - server.store.reader.diskBytes()) / Self.mebibyte == 4)
        for _ in 0..<3 { try server.storage.maintain(isIdle: false) }
        #expect(try server.store.reader.diskBytes() > 15 * Self.mebibyte)
        for _ in 0..<2 { try server.storage.maintain(isIdle: true) }
        #expect(try fileSize(server) < Self.mebibyte && fileSize(server, "-wal") == 0)
        #expect(try server.listed().count == 200 && server.storage.corruption == nil)
    }

    /// A vacuum moves pages forward, but their old copies stay at the end of the file until the
    /// next checkpoint. Rebuilding the database must not recover deleted records from those copies.
    @Test func `a rebuild ignores pages that a vacuum has left beyond the end`() async throws {
        let server = try await MenuServer()
        defer { server.store.close() }
        try await freePages(18, in: server)
        try server.mesh.corrupt(server.identity, "PRAGMA wal_checkpoint(TRUNCATE)")
        try server.storage.maintain(isIdle: false)
        try server.mesh.corrupt(
            server.identity,
            """
            DELETE FROM record WHERE key LIKE 'k%';
            DELETE FROM batch WHERE scope = (SELECT id FROM scope WHERE name = 'menu@all')
            """)
        let (source, copy) = (server.mesh.path(server.identity), server.mesh.directory + "/copy")
        for suffix in ["", "-wal"] {
            try FileManager.default.copyItem(atPath: source + suffix, toPath: copy + suffix)
        }
        try Data().write(to: URL(filePath: copy + "-rebuild-request"))
        var isRebuilt = false
        let rebuilt = try server.mesh.recovering(server.identity, at: copy) { _ in isRebuilt = true
        }
        defer { rebuilt.store.close() }
        #expect(try isRebuilt && rebuilt.store.reader.liveCount(in: server.scope) == 0)
    }

    /// Each argument is a row of another table that refers to the author with the ID 100.
    @Test(arguments: [
        "log VALUES(1, 100, 1, x'', x'', x'', 0)", "beginning VALUES(1, 100, x'', x'')",
        "root VALUES(1, 100, x'', 0)", "batch VALUES(1, 100, 1, 1, x'', x'', x'', x'', 0)",
        "node VALUES(1, 100, 0, 0, x'', 0)", "dirty VALUES(1, 100, 0)", "damage VALUES(1, 100, 1)",
        "evidence VALUES(1, 1, 100, 1, x'', x'')",
        "record VALUES(1, 1, 100, 1, 'k', x'', x'', 0, NULL, NULL, NULL, NULL, 0)",
        "record VALUES(1, 1, 1, 99, 'k', x'', x'', 0, 1, 0, 100, 1, 0)",
    ])
    func `an author stays while a row refers to it`(row: String) async throws {
        let server = try await MenuServer()
        defer { server.store.close() }
        let authors = (100...102).map { "(\($0), x'00', \($0), 0)" }.joined(separator: ",")
        try server.mesh.corrupt(
            server.identity, "INSERT INTO author VALUES\(authors); INSERT INTO \(row)")
        try server.storage.maintain(isIdle: false)
        // Only the unreferenced ID 101 was deleted. The highest ID is always retained.
        let free = (100...102).filter { id in
            let insertion = "INSERT INTO author VALUES(\(id), x'01', \(id), 0)"
            return (try? server.mesh.corrupt(server.identity, insertion)) != nil
        }
        #expect(free == [101])
    }

    @Test func `a failed task is reported and does not hold up the vacuum`() async throws {
        let server = try await MenuServer()
        defer { server.store.close() }
        try await freePages(4, in: server)
        try server.mesh.corrupt(
            server.identity,
            """
            INSERT INTO author VALUES(100, x'00', 1, 0), (101, x'00', 2, 0);
            CREATE TRIGGER fault BEFORE DELETE ON author BEGIN SELECT RAISE(ABORT, 'fault'); END
            """)
        #expect(throws: StoreError.self) { try server.storage.maintain(isIdle: true) }
        #expect(try fileSize(server) < Self.mebibyte)
    }

    @Test(arguments: [1, 200]) func `an absent key is cached until it is written`(batch: Int)
        async throws
    {
        let server = try await MenuServer()
        defer { server.store.close() }
        func isAbsent() throws -> Bool {
            try server.store.text(server.scope, MenuServer.key(batch)) == nil
        }
        #expect(try isAbsent())
        #expect(try CacheOnly.attempt { try isAbsent() } == true)
        try await server.write(.put, 1...batch)
        #expect(try !isAbsent())
    }

    @Test func `bulk changes keep the caches of other scopes`() async throws {
        let server = try await MenuServer()
        defer { server.store.close() }
        let (store, other) = (server.store, Scope("other@all")!)
        try await store.put(other, "soup", "leek")
        _ = try store.text(other, "soup")
        // The closure runs only on a miss, so getting [1] later proves that the page stayed cached.
        _ = store.reader.cachedPage("", in: other) { [1] }

        try await server.write(.put, 0..<200)
        #expect(try store.text(server.scope, MenuServer.key(0)) != nil)
        try server.remove([1])
        #expect(try store.reader.liveCount(in: server.scope) == 199)
        #expect(try CacheOnly.attempt { try store.text(other, "soup") } == "leek")
        #expect(store.reader.cachedPage("", in: other) { [2] } == [1])
        #expect(try CacheOnly.attempt { try store.text(server.scope, MenuServer.key(0)) } == nil)
    }

    /// A page of a key listing includes a change-feed cursor. A client whose cursor is refused
    /// lists the keys again, and must not get the same cursor back from the cache.
    @Test func `an expired cursor evicts cached list pages, which may contain it`() async throws {
        let server = try await MenuServer()
        defer { server.store.close() }
        let (store, other) = (server.store, Scope("other@all")!)
        try await server.write(.put, [0])
        // The cursor points at record 1, so removing that record makes it expire.
        let cursor = Bookmark(position: store.reader.lastPosition, checkpoint: nil)
        _ = store.reader.cachedPage("", in: other) { [1] }
        try server.remove([1])
        #expect(store.reader.cachedPage("", in: other) { [2] } == [1])
        #expect(
            try store.reader.bookmarks.resume(cursor, of: store.reader.epoch) { _ in true } == nil)
        #expect(store.reader.cachedPage("", in: other) { [2] } == [2])
    }
}
