// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Testing

private let prices = Scope("prices@site/s1")!

/// What a machine remembers between two processes, in a folder as systemd makes it.
@Suite struct `A process that follows another` {
    private let mesh: TestMesh
    private let centre: Store
    private let identity: DataDirectory.Identity
    private let folder = "/dev/shm/holdfast-\(UUID().uuidString)"

    init() async throws {
        mesh = try TestMesh()
        centre = try await mesh.centre(["prices": .prices])
        identity = mesh.identity("till")
        try FileManager.default.createDirectory(
            atPath: folder, withIntermediateDirectories: false,
            attributes: [.posixPermissions: 0o700])
    }

    /// Opens the store and writes a price.
    private func run(_ price: String) async throws -> (store: Store, life: Life) {
        let machine = try #require(RuntimeFolder(folder))
        let store = try mesh.store(identity, machine: machine)
        if try store.policies.current(of: "prices") == nil {
            #expect(try await store.reconcile(with: centre) != nil)
        }
        try await store.put(prices, "tea", price)
        return (store, store.author.life)
    }

    private func copy(_ from: String, to: String) throws {
        for suffix in ["", "-wal", "-shm"] {
            try? FileManager.default.removeItem(atPath: to + suffix)
        }
        try FileManager.default.copyItem(atPath: from, toPath: to)
    }

    @Test(arguments: [(2000, true), (2001, false), (-2001, false)])
    func `goes on unless the clock of the last one had skipped`(step: Int, goesOn: Bool)
        async throws
    {
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let (store, life) = try await run("1")
        store.beat(at: store.milliseconds)
        store.beat(at: store.milliseconds.advanced(by: step))
        store.close()
        #expect(try await (run("2").life == life) == goesOn)
    }

    @Test func `goes on in its life, and leaves no log more`() async throws {
        defer { try? FileManager.default.removeItem(atPath: folder) }
        var lives: Set<Life> = []
        for price in 1...5 {
            let (store, life) = try await run("\(price)")
            lives.insert(life)
            #expect(try await store.reconcile(with: centre) != nil)
            store.close()
        }
        #expect(lives.count == 1)
        #expect(try centre.values(prices, "tea") == ["5"])
        #expect(try centre.consult { try $0.logs(of: prices) }.count == 1)
    }

    @Test func `begins another where the power was gone, or another disk is there`() async throws {
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let path = mesh.path(identity)
        let (store, first) = try await run("1")
        store.close()
        try copy(path, to: path + ".kept")
        let (second, same) = try await run("2")
        #expect(same == first)
        #expect(try await second.reconcile(with: centre) != nil)
        second.close()
        // The disk of before: what it lacks is shown beside what is written now.
        try copy(path + ".kept", to: path)
        let (third, other) = try await run("3")
        #expect(other != first)
        #expect(try await third.reconcile(with: centre) != nil)
        #expect(Set(try centre.values(prices, "tea")) == ["2", "3"])
        third.close()
        try FileManager.default.removeItem(atPath: folder + "/start")
        let (fourth, last) = try await run("4")
        #expect(last != other)
        fourth.close()
    }

    @Test func `begins another where one has begun from a copy of its disk`() async throws {
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let path = mesh.path(identity)
        let (store, first) = try await run("1")
        store.close()
        try copy(path, to: path + ".kept")
        let (second, same) = try await run("2")
        #expect(same == first)
        second.close()
        // As far as the other went, but by another way.
        try copy(path + ".kept", to: path)
        let (third, other) = try await run("2")
        #expect(other != first)
        third.close()
    }

    @Test func `goes on only in a store that has all that the mark tells of`() {
        let epoch: [UInt8] = [1, 2, 3, 4, 5, 6, 7, 8]
        let mark = StartMark(epoch: epoch, position: FeedPosition(column: 9), written: 7)
        func goesOn(_ epoch: [UInt8], _ position: UInt64, _ written: UInt64) -> Bool {
            let node = identity.certificate.node
            let stored = StoredStart(
                node: node, life: Life(5), incarnation: Incarnation(1), epoch: epoch,
                position: FeedPosition(column: position), written: written)
            let start = StartDecision(
                stored, mark: mark, node: node, random: [UInt8](repeating: 3, count: 24), wall: 0)
            return start.life == Life(5) && start.written == written
        }
        #expect(goesOn(epoch, 9, 7))
        // The process was killed before it could say so.
        #expect(goesOn(epoch, 10, 8))
        #expect(!goesOn(epoch, 8, 7))
        // Only a part of the disk was put back.
        #expect(!goesOn(epoch, 9, 6))
        #expect(!goesOn(epoch.reversed(), 9, 7))
        #expect(!goesOn([], 9, 7))
    }

    @Test func `believes only a folder in memory that nobody else can write to`() throws {
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let files = FileManager.default
        let mark = StartMark(
            epoch: [1, 2, 3, 4, 5, 6, 7, 8], position: FeedPosition(column: 9), written: 7)
        let first = try #require(RuntimeFolder(folder))
        first.write(mark)
        // Another process that is at work at the same time has none.
        #expect(RuntimeFolder(folder) == nil)
        first.leave()
        #expect(RuntimeFolder(folder)?.read() == mark)
        #expect(RuntimeFolder("/") == nil)
        #expect(RuntimeFolder(folder + "/none") == nil)
        try files.setAttributes([.posixPermissions: 0o777], ofItemAtPath: folder)
        #expect(RuntimeFolder(folder) == nil)
        try files.setAttributes([.posixPermissions: 0o700], ofItemAtPath: folder)
        var bytes = try Data(contentsOf: URL(fileURLWithPath: folder + "/start"))
        bytes[8] ^= 1
        try bytes.write(to: URL(fileURLWithPath: folder + "/start"))
        #expect(RuntimeFolder(folder)?.read() == nil)
        try files.removeItem(atPath: folder + "/start")
        try files.createSymbolicLink(
            atPath: folder + "/start", withDestinationPath: mesh.directory + "/elsewhere")
        #expect(RuntimeFolder(folder) == nil)
    }
}
