// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
internal import Synchronization
import Testing

private let menu = Scope("menu@all")!
private let orders = Scope("orders@site/s1")!
private let prices = Scope("prices@site/s1")!
private let policies: [String: NamespacePolicy] = [
    "menu": .menu, "orders": .orders, "prices": .prices,
]

/// Tests local writes, reads and restarts of one store. Only the centre may write `menu`, and keys
/// of `orders` are write-once. A writer generation is a period in which a node keeps the same logs.
@Suite struct `A store` {
    @Test func `keeps acknowledged writes across a stop and a crash`() async throws {
        let mesh = try TestMesh()
        let identity = mesh.identity("centre", central: true)
        for round in 0..<3 {
            let store = try mesh.store(identity)
            if round == 0 {
                _ = try await store.writer.write(
                    WriteRequest(
                        scope: NamespacePolicy.scope,
                        writes: [try mesh.define("menu", .menu)]))
            }
            try await store.put(menu, "soup/\(round)", "hot")
            // The second round does not close the store, as if the process were killed.
            if round != 1 { store.close() }
        }
        let store = try mesh.store(identity)
        for round in 0..<3 { #expect(try store.text(menu, "soup/\(round)") == "hot") }
    }

    @Test func `starts a new writer generation after a stop or a crash`() throws {
        let mesh = try TestMesh()
        let identity = mesh.identity("n")
        let first = try mesh.store(identity)
        first.close()
        let second = try mesh.store(identity)
        #expect(second.reader.author.generation != first.reader.author.generation)
        #expect(second.reader.epoch != first.reader.epoch)
        #expect(second.reader.incarnation > first.reader.incarnation)
        // The second store is left open, to simulate a crash.
        let third = try mesh.store(identity)
        #expect(third.reader.author.generation != second.reader.author.generation)
        #expect(third.reader.incarnation > second.reader.incarnation)
    }

    @Test func `persists its peers' addresses and leave messages`() throws {
        let mesh = try TestMesh()
        let identity = mesh.identity("centre", site: "hq", central: true)
        let store = try mesh.store(identity)
        let node = identity.certificate.node
        try store.reader.peers.remember(node, at: "10.0.0.1:7374")
        try store.reader.peers.recordDeparture(of: node, message: [1])
        store.close()
        let again = try mesh.store(identity)
        #expect(try again.reader.peers.addresses() == [node: "10.0.0.1:7374"])
        #expect(try again.reader.peers.departures() == [node: [1]])
        try again.reader.peers.recordDeparture(of: node, message: nil)
        #expect(try again.reader.peers.departures().isEmpty)
    }

    @Test func `refuses a schema from before the first release`() throws {
        let mesh = try TestMesh()
        let identity = mesh.identity("n")
        try mesh.store(identity).close()
        try mesh.corrupt(identity, "PRAGMA user_version = 6")
        #expect(throws: StoreError.olderSchema(found: 6, known: 13)) { try mesh.store(identity) }
    }

    @Test func `refuses a newer schema and writes nothing`() throws {
        let mesh = try TestMesh()
        let identity = mesh.identity("n")
        try mesh.store(identity).close()
        let path = mesh.path(identity)
        try mesh.corrupt(identity, "PRAGMA user_version = 14")
        let before = try Data(contentsOf: URL(fileURLWithPath: path))
        #expect(throws: StoreError.newerSchema(found: 14, known: 13)) { try mesh.store(identity) }
        #expect(try Data(contentsOf: URL(fileURLWithPath: path)) == before)
    }

    @Test func `refuses another node's database`() throws {
        let mesh = try TestMesh()
        let one = mesh.identity("n")
        try mesh.store(one).close()
        let other = mesh.identity("n")
        #expect(throws: StoreError.otherNode) { try mesh.store(other) }
    }

    @Test func `signs several concurrent writes with one signature`() async throws {
        let mesh = try TestMesh()
        let store = try await mesh.centre(policies)
        let before = store.reader.statistics.counts.signatures
        try await withThrowingTaskGroup(of: Void.self) { group in
            for index in 0..<200 { group.addTask { try await store.put(menu, "k/\(index)", "v") } }
            try await group.waitForAll()
        }
        let signatures = store.reader.statistics.counts.signatures - before
        #expect(signatures < 100)
        #expect(try store.reader.liveCount(in: menu) == 200)
    }

    @Test func `applies a batch atomically`() async throws {
        let mesh = try TestMesh()
        let store = try await mesh.centre(policies)
        try await store.put(menu, "a", "1")
        let writes = [
            Write(.put, try RecordKey("b"), body: [1]),
            Write(.put, try RecordKey("a"), body: [2], condition: .hasNoValue),
        ]
        await #expect(throws: StoreError.self) {
            try await store.writer.write(WriteRequest(scope: menu, writes: writes))
        }
        #expect(try store.text(menu, "b") == nil)
        #expect(try store.text(menu, "a") == "1")
    }

    @Test func `checks each condition in a batch against the preceding writes`() async throws {
        let mesh = try TestMesh()
        let store = try await mesh.centre(policies)
        let key = try RecordKey("a")
        func batch(_ second: Write.Condition) async throws {
            _ = try await store.writer.write(
                WriteRequest(
                    scope: menu,
                    writes: [
                        Write(.put, key, body: [1], condition: .hasNoValue),
                        Write(.put, key, body: [2], condition: second),
                    ]))
        }
        await #expect(throws: StoreError.self) { try await batch(.hasNoValue) }
        #expect(try store.reader.get(key, in: menu)?.value == nil)
        try await batch(.hasValue)
        #expect(try store.reader.get(key, in: menu)?.value?.record.body == [2])
    }

    @Test func `writes no tombstone for a key that never existed`() async throws {
        let mesh = try TestMesh()
        let store = try await mesh.centre(policies)
        try await store.delete(menu, "never")
        #expect(try store.reader.knownCounts()[menu] == nil)
        #expect(try store.reader.liveCount(in: menu) == 0)
    }

    @Test func `writes once under one idempotency key and refuses it for another request`()
        async throws
    {
        let mesh = try TestMesh()
        let store = try await mesh.centre(policies)
        func request(_ text: String) throws -> WriteRequest {
            WriteRequest(
                scope: menu, writes: [Write(.put, try RecordKey("a"), body: Array(text.utf8))],
                idempotency: ("till-1", Blake2b.hash(Array(text.utf8))))
        }
        let first = try await store.writer.write(try request("x"))
        let again = try await store.writer.write(try request("x"))
        #expect(first == again)
        #expect(try store.reader.liveCount(in: menu) == 1)
        await #expect(throws: StoreError.refused(.idempotencyMismatch)) {
            try await store.writer.write(request("y"))
        }
    }

    @Test func `forgets an idempotency key after exactly 250,000 later ones`()
        async throws
    {
        let mesh = try TestMesh()
        var store = try await mesh.centre(policies)
        func write(_ name: String) async throws -> Dot? {
            let request = WriteRequest(
                scope: menu, writes: [Write(.put, try RecordKey("a"), body: [1])],
                idempotency: (name, .zero))
            return try await store.writer.write(request).first?.dot
        }
        let (first, second) = (try await write("first"), try await write("second"))
        store.close()
        try mesh.corrupt(
            store.reader.identity, "INSERT INTO idempotency VALUES(250000, 'later', x'', x'')")
        store = try mesh.store(store.reader.identity)
        // The inserted row makes this key number 250,001, which evicts key 1 but not key 2.
        _ = try await write("one more")
        #expect(try await write("second") == second)
        #expect(try await write("first") != first)
    }

    @Test func `fails the queued writes after a disk error, even if the disk recovers`()
        async throws
    {
        let mesh = try TestMesh()
        let centre = try await mesh.centre(policies)
        let records = DictionaryRecords(root: mesh.root)
        let store = try mesh.dictionaryStore(mesh.identity("till"), records)
        #expect(try await store.reconcile(with: centre) != nil)
        let scope = try #require(Scope("prices@site/s1"))
        let request = WriteRequest(scope: scope, writes: [Write(.put, try RecordKey("a"))])
        let result = await withCheckedContinuation { waiting in
            records.failOnce {
                store.writer.write(request) { waiting.resume(returning: $0) }
                return .database(code: 10, message: "disk I/O error")
            }
            store.writer.write(request) { _ in }
        }
        #expect(result == .failure(.closed))
    }

    @Test func `applies a conditional write only if the entity tag matches`() async throws {
        let mesh = try TestMesh()
        let store = try await mesh.centre(policies)
        let first = try await store.put(menu, "a", "1")
        let stale = Write(.put, try RecordKey("a"), body: [2], condition: .matches(["0000"]))
        await #expect(throws: StoreError.refused(.preconditionFailed(current: first.etag))) {
            try await store.writer.write(WriteRequest(scope: menu, writes: [stale]))
        }
        let good = Write(
            .put, try RecordKey("a"), body: Array("2".utf8), condition: .matches([first.etag]))
        _ = try await store.writer.write(WriteRequest(scope: menu, writes: [good]))
        #expect(try store.text(menu, "a") == "2")
    }

    @Test func `refuses a missing grant, an unknown namespace and a write-once reuse`() async throws
    {
        let mesh = try TestMesh()
        let centre = try await mesh.centre(policies)
        let site = try mesh.store(mesh.identity("till"))
        #expect(try await site.reconcile(with: centre) != nil)
        await #expect(throws: StoreError.refused(.notGranted(menu))) {
            try await site.put(menu, "a", "1")
        }
        await #expect(throws: StoreError.refused(.unknownNamespace("nothing"))) {
            try await site.put(Scope("nothing@all")!, "a", "1")
        }
        try await site.put(orders, "o/1", "coffee")
        await #expect(throws: StoreError.refused(.exists(try RecordKey("o/1")))) {
            try await site.put(orders, "o/1", "tea")
        }
    }

    @Test func `refuses a body or a batch beyond its limit`() async throws {
        let mesh = try TestMesh()
        let store = try await mesh.centre(policies)
        let big = Write(.put, try RecordKey("a"), body: [UInt8](repeating: 0, count: 65_537))
        await #expect(throws: StoreError.self) {
            try await store.writer.write(WriteRequest(scope: menu, writes: [big]))
        }
        let many = try (0..<1001).map { Write(.put, try RecordKey("k\($0)")) }
        await #expect(throws: StoreError.self) {
            try await store.writer.write(WriteRequest(scope: menu, writes: many))
        }
        let heavy = try (0..<20).map {
            Write(.put, try RecordKey("k\($0)"), body: [UInt8](repeating: 0, count: 60_000))
        }
        await #expect(throws: StoreError.self) {
            try await store.writer.write(WriteRequest(scope: menu, writes: heavy))
        }
    }

    @Test func `lists keys in order, page by page, without what was deleted`() async throws {
        let mesh = try TestMesh()
        let store = try await mesh.centre(policies)
        for index in 0..<30 { try await store.put(menu, String(format: "d/%02d", index), "v") }
        try await store.put(menu, "e", "v")
        _ = try await store.writer.write(
            WriteRequest(scope: menu, writes: [Write(.delete, try RecordKey("d/03"))]))
        var after: RecordKey?
        var keys: [String] = []
        while true {
            let page = try store.reader.list(menu, prefix: Array("d/".utf8), after: after, limit: 7)
            keys += page.map(\.key.description)
            guard let last = page.last else { break }
            after = last.key
        }
        #expect(keys.count == 29)
        #expect(keys == keys.sorted())
        #expect(!keys.contains("d/03"))
    }

    @Test func `returns only each key's newest change after a feed position`() async throws {
        let mesh = try TestMesh()
        let store = try await mesh.centre(policies)
        try await store.put(menu, "a", "1")
        let position = store.reader.lastPosition
        try await store.put(menu, "b", "2")
        try await store.put(menu, "b", "3")
        let (changes, reached) = try store.reader.changes(after: position, limit: 10)
        #expect(
            changes.map { String(decoding: $0.version?.record.body ?? [], as: UTF8.self) } == ["3"])
        #expect(try store.reader.changes(after: reached, limit: 10).changes.isEmpty)
    }
}
