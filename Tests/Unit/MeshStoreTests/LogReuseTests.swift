// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshReplication
import MeshSQL
import MeshSQLite
import MeshStore
import MeshTesting
import Testing

extension RecoveringStore {
    /// Runs the housekeeping for a number of idle seconds.
    func idle(seconds: Int) throws { for _ in 0..<seconds { try maintain(isIdle: true) } }
}

/// To save disk writes, the store reuses SQLite's write-ahead log in place, coalesces its frames,
/// and postpones checkpoints and Merkle tree updates. None of that may lose data.
@Suite struct LogReuseTests {
    /// A server whose write-ahead log has been checkpointed and has space for many commits.
    private func recycled() async throws -> MenuServer {
        let server = try await MenuServer()
        try await server.write(.put, 0..<20, size: 40_000)
        try server.store.reader.readDigests { _ in }
        try server.storage.idle(seconds: 60)
        return server
    }

    @Test func `an order every four seconds costs one write and one sync`() async throws {
        let server = try await recycled()
        defer { server.store.close() }
        let calls = try #require(server.store.reader.pages?.diskCalls)
        let before: Int = calls.completedWrites
        for number in 100..<110 {
            try await server.write(.put, [number])
            try server.store.reader.readDigests { _ in }
            try server.storage.maintain(isIdle: false)
            try server.storage.idle(seconds: 3)
        }
        // The counter includes syncs, so each of the ten orders adds two.
        #expect(calls.completedWrites - before == 20)
    }

    @Test(arguments: [(true, 60), (false, 300)])
    func `a commit is checkpointed within 60 s when idle and 300 s when busy`(
        isIdle: Bool, seconds: Int
    ) async throws {
        let server = try await MenuServer()
        defer { server.store.close() }
        try await server.store.put(server.scope, "order", "paid in cash")
        for _ in 0..<seconds { try server.storage.maintain(isIdle: isIdle) }
        // Copy the files as after a power cut, and corrupt every WAL frame that has the order.
        let (source, copy) = (server.mesh.path(server.identity), server.mesh.directory + "/copy")
        try FileManager.default.copyItem(atPath: source, toPath: copy)
        var log = try Data(contentsOf: URL(filePath: source + "-wal"))
        let matches = log.ranges(of: Data("paid in cash".utf8))
        #expect(!matches.isEmpty)
        for match in matches { log[match.lowerBound] ^= 1 }
        try log.write(to: URL(filePath: copy + "-wal"))
        let reopened = try server.mesh.recovering(server.identity, at: copy) {
            Issue.record("\($0)")
        }
        defer { reopened.store.close() }
        #expect(try reopened.store.text(server.scope, "order") == "paid in cash")
    }

    @Test(arguments: ["FULL", "OFF"])
    func `spilled frames are read back, and dropped by a rollback`(sync: String) async throws {
        var server = try await recycled()
        defer { server.store.close() }
        let db = try Database(path: server.mesh.path(server.identity))
        func fill(_ rows: Int) -> String {
            String(repeating: "INSERT INTO t VALUES(0, zeroblob(3000));", count: rows)
        }
        try db.execute(
            sql: "PRAGMA synchronous = \(sync); PRAGMA cache_size = 10; CREATE TABLE t(n, b)")
        // Both transactions exceed the 10-page cache, so SQLite spills uncommitted frames.
        try db.execute(sql: "BEGIN; \(fill(14)) ROLLBACK")
        try await server.write(.put, [100])
        try db.execute(sql: "BEGIN; \(fill(40)) UPDATE t SET n = 1; COMMIT")
        db.close()
        try server.restart()
        let check = try Database(path: server.mesh.path(server.identity))
        #expect(try check.rows("PRAGMA integrity_check") { $0.only.text } == ["ok"])
        #expect(try check.integer("SELECT sum(n) FROM t") == 40)
        // `recycled` wrote 20 records, and this test wrote one.
        #expect(try server.listed().count == 21)
    }

    @Test func `digests that were never stored survive a restart`() async throws {
        var server = try await recycled()
        defer { server.store.close() }
        var roots = [try server.store.root(of: server.scope)]
        for step in 0..<4 {
            try await server.write(.put, step * 10..<step * 10 + 30)
            roots.append(try server.store.root(of: server.scope))
            #expect(try server.store.reader.scrubber.step(after: .beginning).corruptCount == 0)
        }
        #expect(Set(roots).count == 5)
        try server.restart()
        #expect(try server.store.root(of: server.scope) == roots.last)
    }
}
