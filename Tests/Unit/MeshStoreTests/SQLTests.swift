// SPDX-License-Identifier: Apache-2.0

import CSQLite
import Dispatch
import MeshSQL
import MeshTesting
import Testing

/// Tests the SQLite wrapper: value binding, the cache of prepared statements, and connection pools.
@Suite struct SQLTests {
    private let db: Database

    init() throws { db = try Database(path: Database.inMemory) }

    @Test(arguments: [
        SQLValue.null, .int(.min), .real(-0.5), .bytes([]), .bytes([0, 255]), .text(""),
        .text("a\0é"),
    ])
    func `a value keeps its type and bytes`(value: SQLValue) throws {
        #expect(try db.rows("SELECT ?", value) { $0.only.value } == [value])
    }

    @Test func `a column is read by its name, whatever its case in the schema`() throws {
        try db.execute(sql: "CREATE TABLE t(Scope, n); INSERT INTO t VALUES('menu', 7)")
        let sql: String = "SELECT n AS fifteen_letters, n + 1 AS fifteen_letterz, t.scope, n FROM t"
        // The second run uses the cached statement.
        for _ in 0..<2 {
            let rows: [[SQLValue]] = try db.rows(sql) { row in
                [row["scope"].value, row["fifteen_letterz"].value, row["n"].value]
            }
            #expect(rows == [[.text("menu"), .int(8), .int(7)]])
        }
    }

    @Test func `a missing, ambiguous or overlong name stops the program`() async {
        await #expect(processExitsWith: .failure) {
            _ = try Database(path: Database.inMemory).first("SELECT 1 AS ab") { $0["a"].int }
        }
        await #expect(processExitsWith: .failure) {
            _ = try Database(path: Database.inMemory).first("SELECT 1 AS a, 2 AS a") { $0["a"].int }
        }
        await #expect(processExitsWith: .failure) {
            _ = try Database(path: Database.inMemory).first("SELECT 1 AS sixteen_letters_a") {
                $0["sixteen_letters_b"].int
            }
        }
        await #expect(processExitsWith: .failure) {
            _ = try Database(path: Database.inMemory).first("SELECT 1, 2") { $0.only.int }
        }
    }

    @Test func `a faulty statement is an error`() throws {
        let surplus = #expect(throws: SQLError.self) { try db.run("SELECT ?", .null, .null) }
        #expect(surplus?.code == SQLITE_RANGE)
        for sql in ["", "SELECT 1; SELECT 2", "SELECT 1\0 WHERE 0", "SELECT \"unknown\""] {
            #expect(throws: SQLError.self, "\(sql)") { try db.run(sql) }
        }
    }

    @Test func `equivalent Unicode texts are different statements`() throws {
        #expect(try db.integer("SELECT length('\u{e9}')") == 1)
        #expect(try db.integer("SELECT length('e\u{301}')") == 2)
    }

    @Test func `a running statement survives its reuse and its eviction`() throws {
        let sql: String = "VALUES (?1), (?1 + 1)"
        let rows: [[Int64]] = try db.rows(sql, .int(1)) { outer in
            // Run the same SQL again, and then enough other statements to overflow the cache.
            let inner: [Int64] = try db.rows(sql, .int(7)) { $0.only.int }
            for number in 0..<300 { try db.run("SELECT \(number)") }
            return [outer.only.int] + inner
        }
        #expect(rows == [[1, 7, 8], [2, 7, 8]])
        let first = try #require(sqlite3_next_stmt(db.handle, nil))
        let prepared = Array(sequence(first: first) { sqlite3_next_stmt(db.handle, $0) })
        #expect(prepared.count <= 192)
    }

    @Test(arguments: [0, 2]) func `a pool isolates and rolls back`(readerCount: Int) throws {
        let mesh = try TestMesh()
        defer { withExtendedLifetime(mesh) {} }
        let pool = try DatabasePool(path: mesh.directory + "/pool", readerCount: readerCount)
        try pool.write { try $0.execute(sql: "CREATE TABLE t(n INTEGER PRIMARY KEY)") }
        DispatchQueue.concurrentPerform(iterations: 16) { _ in
            do {
                try pool.write { for _ in 0..<2 { try $0.run("INSERT INTO t VALUES(NULL)") } }
                let count: Int = try pool.read { try $0.integer("SELECT count(*) FROM t") }
                #expect(count.isMultiple(of: 2))
            } catch { Issue.record(error) }
        }
        #expect(throws: SQLError.self) {
            try pool.write { for _ in 0..<2 { try $0.run("INSERT INTO t VALUES(99)") } }
        }
        // The 16 transactions added two rows each. Row 99 was rolled back with its duplicate.
        #expect(try pool.read { try $0.integer("SELECT max(n) FROM t") } == 32)
        pool.close()
        #expect(throws: SQLError.closed) { try pool.read { _ in } }
        #expect(throws: SQLError.closed) { try pool.write { _ in } }
    }

    @Test func `an interruption ends only the running statement`() throws {
        let pool = try DatabasePool(path: Database.inMemory)
        let error = #expect(throws: SQLError.self) {
            try pool.read { try $0.rows("VALUES (1), (2), (3)") { _ in pool.interrupt() } }
        }
        #expect(error?.code == SQLITE_INTERRUPT)
        #expect(try pool.read { try $0.integer("SELECT 5") } == 5)
    }
}
