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
import Testing

private let prices = Scope("prices@site/s1")!
private let orders = Scope("orders@site/s1")!
private let namespaces: [String: NamespacePolicy] = [
    "prices": .prices, "menu": .menu, "orders": .orders,
]

/// Acknowledged writes must survive a restore or a copy of a server, and deleted values must stay
/// deleted. Opening a store with `resumedState` simulates a snapshot that includes the running
/// process.
///
/// `till` is the restored site server. Without `resumedState`, it begins a new writer generation,
/// which has its own log. The generation *inherits* the earlier logs as far as they are on the
/// disk, so its writes supersede those records, but not the records that the restore lost.
@Suite struct `A restored server` {
    private let mesh: TestMesh
    private let centre: Store
    private let identity: DataDirectory.Identity

    init() async throws {
        mesh = try TestMesh()
        centre = try await mesh.centre(namespaces)
        identity = mesh.identity("till")
    }

    private func open(resumedState: StoredStart? = nil) async throws -> Store {
        let store = try mesh.store(identity, resumedState: resumedState)
        if try store.reader.policies.current(of: "prices") == nil {
            #expect(try await store.reconcile(with: centre) != nil)
        }
        return store
    }

    private func saveDisk(_ name: String) throws {
        try FileManager.default.copyItem(
            atPath: mesh.path(identity), toPath: mesh.path(identity) + name)
    }

    private func restoreDisk(_ name: String) throws {
        for suffix in ["", "-wal", "-shm"] {
            try? FileManager.default.removeItem(atPath: mesh.path(identity) + suffix)
        }
        try FileManager.default.copyItem(
            atPath: mesh.path(identity) + name, toPath: mesh.path(identity))
    }

    @Test func `keeps both values if a key is written before and after the restore`() async throws {
        var till = try await open()
        till.close()
        try saveDisk(".kept")
        till = try await open()
        try await till.put(prices, "tea", "old, and known to the centre")
        #expect(try await till.reconcile(with: centre) != nil)
        till.close()
        try restoreDisk(".kept")
        till = try await open()
        try await till.put(prices, "tea", "new")
        #expect(try await till.reconcile(with: centre) != nil)
        for store in [till, centre] {
            #expect(
                Set(try store.values(prices, "tea")) == ["new", "old, and known to the centre"])
        }
        // A write that has seen both resolves the conflict.
        try await till.put(prices, "tea", "settled")
        #expect(try await till.reconcile(with: centre) != nil)
        #expect(try centre.values(prices, "tea") == ["settled"])
    }

    @Test func `does not resurrect a value that its lost writes had deleted`() async throws {
        let other = try mesh.store(mesh.identity("other"))
        var till = try await open()
        till.close()
        try saveDisk(".kept")
        till = try await open()
        #expect(try await other.reconcile(with: centre) != nil)
        try await other.put(prices, "secret", "deleted value")
        #expect(try await till.reconcile(with: other) != nil)
        try await till.delete(prices, "secret")
        #expect(try await till.reconcile(with: centre) != nil)
        till.close()
        try restoreDisk(".kept")
        till = try await open()
        try await till.put(prices, "secret", "v2")
        #expect(try await till.reconcile(with: centre) != nil)
        try await centre.delete(prices, "secret")
        #expect(try await till.reconcile(with: centre) != nil)
        #expect(try await other.reconcile(with: till) != nil)
        for store in [till, centre, other] {
            #expect(try store.values(prices, "secret") == [])
        }
    }

    @Test func `begins a new writer generation that inherits the previous log`() async throws {
        var till = try await open()
        try await till.put(prices, "a", "1")
        let first = till.reader.author.generation
        till.close()
        till = try await open()
        #expect(till.reader.author.generation != first)
        try await till.put(prices, "a", "2")
        let log = LogName(scope: prices, author: till.reader.author)
        let firstCommit = try till.allCommits(of: prices).first { $0.log == log }?.commits.first
        #expect(firstCommit?.header.first == 1)
        #expect(firstCommit?.header.inherits == [LineageEntry(generation: first, through: 1)])
        #expect(try till.values(prices, "a") == ["2"])
    }

    @Test func `inherits no generations in an append-only namespace`() async throws {
        var till = try await open()
        for order in ["1", "2"] {
            try await till.put(orders, order, "sold")
            let log = LogName(scope: orders, author: till.reader.author)
            let firstCommit = try till.allCommits(of: orders).first { $0.log == log }?.commits.first
            #expect(firstCommit?.header.first == 1)
            #expect(firstCommit?.header.inherits == [])
            till.close()
            till = try await open()
        }
    }

    /// The lower commit hash wins a fork, and each run has different hashes.
    @Test(.enabled(if: runsSlowTests), arguments: 0..<8)
    func `loses neither branch when a memory snapshot forks its log`(run: Int)
        async throws
    {
        var till = try await open()
        try await till.put(prices, "stand", "1")
        #expect(try await till.reconcile(with: centre) != nil)
        let resumedState = till.resumedState
        till.close()
        try saveDisk(".kept")
        // The server acknowledges two writes, and is then restored with its memory.
        till = try await open(resumedState: resumedState)
        try await till.put(prices, "stand", "first")
        try await till.put(prices, "a", "first")
        #expect(try await till.reconcile(with: centre) != nil)
        till.close()
        try restoreDisk(".kept")
        till = try await open(resumedState: resumedState)
        try await till.put(prices, "b", "second")
        try await till.put(prices, "stand", "second")
        for _ in 0..<3 { _ = try await till.reconcile(with: centre) }
        #expect(try await till.reconcile(with: centre) != nil)
        for store in [till, centre] {
            #expect(Set(try store.values(prices, "a")) == ["first"])
            #expect(Set(try store.values(prices, "b")) == ["second"])
            #expect(Set(try store.values(prices, "stand")).isSuperset(of: ["first", "second"]))
        }
    }

    /// Takes a snapshot, writes a price that the centre overwrites, and restores the snapshot.
    private func reverted() async throws -> Store {
        var till = try await open()
        try await till.put(prices, "soup", "before")
        let resumedState = till.resumedState
        till.close()
        try saveDisk(".kept")
        till = try await open(resumedState: resumedState)
        try await till.put(prices, "tea", "lost history")
        try await till.delete(prices, "soup")
        #expect(try await till.reconcile(with: centre) != nil)
        try await centre.put(prices, "tea", "centre")
        till.close()
        try restoreDisk(".kept")
        return try await open(resumedState: resumedState)
    }

    @Test func `loses nothing if a clock jump reveals the memory snapshot`() async throws {
        let till = try await reverted()
        // A heartbeat from a minute ago makes the clock appear to have jumped at the next write.
        till.heartbeat(at: till.reader.nowMs - 60_000)
        try await till.put(prices, "tea", "after")
        #expect(try await till.reconcile(with: centre) != nil)
        for store in [till, centre] {
            #expect(Set(try store.values(prices, "tea")) == ["after", "centre"])
            #expect(try store.values(prices, "soup") == [])
        }
    }

    /// The outcome depends on the hashes of the two commits, which differ in each attempt.
    @Test func `can lose a write after a memory snapshot while its clock is wrong`() async throws {
        for _ in 0..<40 {
            let site = try await Self()
            let till = try await site.reverted()
            try await till.put(prices, "tea", "after")
            for _ in 0..<3 { _ = try await till.reconcile(with: site.centre) }
            #expect(try till.values(prices, "tea") == site.centre.values(prices, "tea"))
            if try till.values(prices, "tea") == ["centre"] { return }
        }
        Issue.record("no write was lost, so Guarantees.md can drop this exception")
    }

    @Test func `accepts its own lost tombstone if it has not written since the snapshot`()
        async throws
    {
        let till = try await reverted()
        #expect(try await till.reconcile(with: centre) != nil)
        for store in [till, centre] { #expect(try store.values(prices, "soup") == []) }
    }

    @Test(arguments: [false, true])
    func `ends the feed's epoch after a clock jump only if positions are ahead of the clock`(
        isSetBack: Bool
    ) async throws {
        let till = try await open()
        let epoch = till.reader.epoch
        // Feed positions are timestamps, so setting the clock back leaves them in the future.
        till.writer.correctClock(by: isSetBack ? 60_000 : -60_000)
        till.heartbeat(at: 0)
        try await till.put(prices, "tea", "1")
        #expect((till.reader.epoch != epoch) == isSetBack)
    }

    @Test func `loses no write while a copy of it runs too`() async throws {
        var till = try await open()
        try await till.put(prices, "stand", "1")
        #expect(try await till.reconcile(with: centre) != nil)
        till.close()
        let path = mesh.path(identity)
        try FileManager.default.copyItem(atPath: path, toPath: path + ".copy")
        till = try await open()
        let copy = try Store(
            path: path + ".copy", identity: identity, lock: nil,
            wallMilliseconds: { 1_700_000_000_000 })
        for round in 0..<5 {
            try await till.put(prices, "x", "till \(round)")
            try await copy.put(prices, "x", "copy \(round)")
            if round % 2 == 0 { _ = try await till.reconcile(with: centre) }
        }
        for _ in 0..<3 {
            _ = try await till.reconcile(with: centre)
            _ = try await copy.reconcile(with: centre)
        }
        for store in [till, copy, centre] {
            #expect(Set(try store.values(prices, "x")) == ["till 4", "copy 4"])
        }
        #expect(till.reader.author != copy.reader.author)
    }
}
