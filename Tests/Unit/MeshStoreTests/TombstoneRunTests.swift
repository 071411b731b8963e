// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import MeshRules
import MeshSQLite
import MeshStore
import MeshTesting
import Testing

extension RecordSnapshot {
    /// The keys that a cursor visits if it is paused after each.
    fileprivate func visitedKeys(in scope: Scope, descends: Bool = false) throws -> [String] {
        var cursor = KeyCursor(prefix: [], descends: descends)
        var keys: [String] = []
        while !cursor.isFinished {
            try cursor.read(scope, in: self) { rows in
                keys.append("\(try rows.state().key)")
                return false
            }
        }
        return keys
    }
}

/// A server with one register namespace, opened as `meshd` opens it.
struct MenuServer {
    let scope = Scope("menu@all")!
    let mesh: TestMesh
    let identity: DataDirectory.Identity
    private(set) var storage: RecoveringStore
    var store: Store { storage.store }

    init() async throws {
        mesh = try TestMesh()
        let first = try await mesh.centre(["menu": .menu, "other": .menu])
        identity = first.reader.identity
        first.close()
        storage = try mesh.recovering(identity)
    }

    static func key(_ number: Int) -> String { "k\(10_000 + number)" }

    func write(_ kind: MeshReplication.Record.Kind, _ numbers: some Sequence<Int>, size: Int = 1)
        async throws
    {
        let body = [UInt8](repeating: 7, count: kind == .put ? size : 0)
        let writes = try numbers.map { Write(kind, try RecordKey(Self.key($0)), body: body) }
        _ = try await store.writer.write(WriteRequest(scope: scope, writes: writes))
    }

    func listed() throws -> [String] {
        try store.reader.list(scope, prefix: [], after: nil, limit: 1000).map { "\($0.key)" }
    }

    /// The keys that a whole list has to load, tombstones included.
    func loadedCount() throws -> Int {
        try store.reader.read {
            try $0.visitedKeys(in: scope).count
        }
    }

    /// Runs SQL while the server is stopped.
    mutating func restart(after sql: String = "") throws {
        store.close()
        try mesh.corrupt(identity, sql)
        storage = try mesh.recovering(identity)
    }

    /// Corrupts and quarantines the records with these sequence numbers.
    func remove(_ sequences: some Sequence<UInt64>) throws {
        let log = LogName(scope: scope, author: store.reader.author)
        let numbers = sequences.map { "\($0)" }.joined(separator: ",")
        try mesh.corrupt(
            identity,
            "UPDATE record SET bytes = x'00' WHERE key LIKE 'k%' AND sequence IN (\(numbers))")
        store.reader.quarantine(Set(sequences.map { .record(log, $0) }))
        store.writer.waitUntilIdle()
    }
}

/// A run is a stored range of consecutive deleted keys, which a list can skip. A stale or corrupt
/// run must not hide a value for good. The key with the number 4 is named "k10004".
@Suite struct TombstoneRunTests {
    @Test func `a list reads one tombstone of a run`() async throws {
        let server = try await MenuServer()
        defer { server.store.close() }
        try await server.write(.put, 0...300)
        try await server.write(.delete, (0..<300).filter { $0 % 2 == 0 })
        try await server.write(.delete, (0..<300).filter { $0 % 2 == 1 })
        // Reading any of the other tombstones would report corruption.
        try server.mesh.corrupt(
            server.identity,
            "UPDATE record SET bytes = x'00' WHERE key > 'k10000' AND key < 'k10300'")
        try server.store.reader.read { snapshot in
            let found: [String] = try snapshot.visitedKeys(in: server.scope)
            #expect(found == ["k10300"])
            #expect(snapshot.corruptItems.isEmpty)
        }
        #expect(try server.listed() == ["k10300"])
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>)
    func `random writes keep lists complete and free of tombstones`(seed: UInt64) async throws {
        var server = try await MenuServer()
        defer { server.store.close() }
        var (random, present) = (SeededGenerator(seed: seed), Set<Int>())
        for round in 0..<60 {
            var writes: [Write] = []
            for number in Set((0..<8).map { _ in Int(random.next() % 30) }).sorted() {
                let deletes = present.contains(number) && random.next() % 4 != 0
                if deletes { present.remove(number) } else { present.insert(number) }
                writes.append(
                    Write(deletes ? .delete : .put, try RecordKey(MenuServer.key(number))))
            }
            _ = try await server.store.writer.write(
                WriteRequest(scope: server.scope, writes: writes))
            if round == 30 { try server.restart() }
            #expect(try server.listed() == present.sorted().map(MenuServer.key))
            #expect(try server.loadedCount() == present.count)
            let descending: [String] = try server.store.reader.read {
                try $0.visitedKeys(in: server.scope, descends: true)
            }
            #expect(descending == present.sorted(by: >).map(MenuServer.key))
        }
    }

    @Test func `removing records merges runs and leaves no removed key behind`() async throws {
        var server = try await MenuServer()
        defer { server.store.close() }
        try await server.write(.put, 0...4)
        try await server.write(.delete, [0, 1, 3, 4])
        // The puts have the sequence numbers 1 to 5, and the deletions 6 to 9. So this removes the
        // value of key 2, and the tombstones of keys 0 and 4.
        try server.remove([3, 6, 9])
        // The CHECK constraint fails the restart unless the only run is from key 1 to key 3.
        try server.restart(
            after: """
                CREATE TEMP TABLE runs(list TEXT NOT NULL CHECK(list = 'k10001-k10003'));
                INSERT INTO runs SELECT group_concat(first || '-' || last) FROM tombstone_run
                """)
        #expect(try server.loadedCount() == 0)
    }

    @Test func `runs are rebuilt after an older release has written`() async throws {
        var server = try await MenuServer()
        defer { server.store.close() }
        try await server.write(.put, 0..<9)
        try await server.write(.delete, 0..<9)
        try server.restart(after: "CREATE TABLE old AS SELECT * FROM tombstone_run")
        try server.restart(
            after: "CREATE TABLE progress AS SELECT * FROM meta WHERE name LIKE 'tomb%'")
        try await server.write(.put, [4])
        // Simulate an older release, which updates neither the runs nor their metadata.
        try server.restart(
            after: """
                DELETE FROM tombstone_run; INSERT INTO tombstone_run SELECT * FROM old;
                REPLACE INTO meta SELECT * FROM progress
                """)
        // The stale runs are ignored, so a list loads all 9 keys until maintenance rebuilds them.
        #expect(try server.listed() == ["k10004"] && server.loadedCount() == 9)
        try server.storage.maintain(isIdle: true)
        #expect(try server.listed() == ["k10004"] && server.loadedCount() == 1)
    }

    @Test func `the scrub replaces a run that hides a value`() async throws {
        var server = try await MenuServer()
        defer { server.store.close() }
        try await server.write(.put, 0..<9)
        try await server.write(.delete, 0..<9)
        try server.restart(after: "CREATE TABLE old AS SELECT * FROM tombstone_run")
        try await server.write(.put, [4])
        // Simulate a lost page write.
        try server.restart(
            after: "DELETE FROM tombstone_run; INSERT INTO tombstone_run SELECT * FROM old")
        #expect(try server.listed().isEmpty)
        _ = try server.store.reader.scrubber.step(after: .beginning)
        #expect(try server.listed() == ["k10004"])
    }

    @Test func `a run that fails its checksum is ignored`() async throws {
        let server = try await MenuServer()
        defer { server.store.close() }
        try await server.write(.put, 0..<9)
        try await server.write(.delete, 0..<8)
        try server.mesh.corrupt(server.identity, "UPDATE tombstone_run SET last = 'z'")
        #expect(try server.listed() == ["k10008"])
    }
}
