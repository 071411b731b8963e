// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshQuery
import MeshReplication
import MeshRules
import MeshSQL
import MeshStore
import MeshTesting
import Testing

@testable import MeshIndex

@Suite final class `Overwriting an indexed record` {
    private static let definition: String =
        #"{"fields":["name","price:number","sizes[].stock"],"text":["about"]}"#

    private let menu: Scope = Scope("menu@all")!
    private let mesh: TestMesh
    private let store: Store
    private let tables: IndexTables

    init() async throws {
        mesh = try TestMesh()
        store = try await mesh.centre(["menu": .menu])
        tables = IndexTables(
            number: 1, try IndexDefinition(decoding: Array(Self.definition.utf8)),
            audience: IndexTables.audience(of: menu))
    }

    deinit { store.close() }

    private func newIndex() throws -> DatabasePool {
        let index = try DatabasePool(path: Database.inMemory)
        try index.write { db in
            Collation.install(in: db.handle)
            try tables.create(db)
        }
        return index
    }

    private func write(_ json: String) async throws -> KeyState {
        let write = Write(
            .put, try RecordKey("k"), contentType: "application/json", body: Array(json.utf8))
        _ = try await store.writer.write(WriteRequest(scope: menu, writes: [write]))
        return try #require(try store.reader.list(menu, prefix: [], after: nil, limit: 1).first)
    }

    /// Returns the number of rows that were inserted, updated or deleted.
    @discardableResult
    private func put(_ state: KeyState?, into index: DatabasePool) throws -> Int {
        try index.write { db in
            let before: Int = db.totalChangesCount
            var writer = IndexWriter(tables, db)
            try writer.put(state, of: try RecordKey("k"), in: menu)
            try writer.finish()
            return db.totalChangesCount - before
        }
    }

    private func contents(of index: DatabasePool) throws -> [[[SQLValue]]] {
        let columns: [String] = tables.extractor.fields.indices.map { "f\($0), s\($0)" }
        return try index.read { db in
            try [
                "SELECT key, entry, \(columns.joined(separator: ", ")) FROM \(tables.rows)",
                "SELECT field, f, s FROM \(tables.members)",
                "SELECT f0, s0 FROM \(tables.elements(0))", "SELECT * FROM \(tables.texts)",
                "SELECT * FROM \(tables.shapes) WHERE count != 0", "PRAGMA integrity_check",
            ].map { sql in try db.rows(sql) { row in (0..<row.count).map { row[$0].value } } }
        }
    }

    @Test func `gives the rows of a new index`() async throws {
        let names: [String] = [#""Jeans""#, #""jeans""#, "1", "true", #"["a","b"]"#, #"["b"]"#]
        let prices: [String] = ["1", "1.5", #""1""#, #""4,50""#, "null"]
        let sizes: [String] = ["[]", #"[{"stock":1}]"#, #"[{"stock":true},{"stock":1}]"#]
        var random = SeededGenerator(seed: 1)
        func pick(_ all: [String]) -> String { all[Int(random.next() % UInt64(all.count))] }
        let index: DatabasePool = try newIndex()
        for round in 0..<100 {
            let json: String = """
                {"name":\(pick(names)),"price":\(pick(prices)),"sizes":\(pick(sizes)),
                "about":"\(pick(["", "blue", "blue denim"]))"}
                """
            let state: KeyState? = round % 10 == 9 ? nil : try await write(json)
            let fresh: DatabasePool = try newIndex()
            try put(state, into: index)
            try put(state, into: fresh)
            #expect(try contents(of: index) == contents(of: fresh))
        }
    }

    @Test func `leaves the unchanged columns, lists and text alone`() async throws {
        let indexed: String = #""name":["a","b"],"sizes":[{"stock":1}],"about":"blue""#
        let index: DatabasePool = try newIndex()
        try put(try await write("{\(indexed),\"price\":1}"), into: index)
        try index.write { db in
            try db.execute(
                sql: """
                    CREATE TRIGGER unchanged BEFORE UPDATE OF f0, f1, key ON \(tables.rows)
                    BEGIN SELECT RAISE(ABORT, 'an unchanged column was set'); END
                    """)
        }
        let repriced: KeyState = try await write("{\(indexed),\"price\":2}")
        #expect(try put(repriced, into: index) == 1)
        #expect(try put(repriced, into: index) == 0)
    }
}
