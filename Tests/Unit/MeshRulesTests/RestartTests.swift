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

/// A server appends its writes to the logs of its current *writer generation*. If it may have lost
/// writes, it must begin a new generation with new logs, or it could reuse sequence numbers.
///
/// To detect such a loss, a process leaves a *watermark* of its progress in an in-memory folder,
/// such as systemd's runtime directory. The next process continues the generation only if the store
/// has reached that watermark.
@Suite struct `A restarted process` {
    private let mesh: TestMesh
    private let centre: Store
    private let identity: DataDirectory.Identity
    private let folder = "/dev/shm/holdfast-\(UUID().uuidString)"
    private var watermarkPath: String { folder + "/start" }

    init() async throws {
        mesh = try TestMesh()
        centre = try await mesh.centre(["prices": .prices])
        identity = mesh.identity("till")
        try FileManager.default.createDirectory(
            atPath: folder, withIntermediateDirectories: false,
            attributes: [.posixPermissions: 0o700])
    }

    /// Opens the store and writes a price.
    private func startAndWrite(_ price: String) async throws -> (
        store: Store, generation: WriterGeneration
    ) {
        let watermarkFile = try #require(WatermarkFile(folder))
        let store = try mesh.store(identity, machine: watermarkFile)
        if try store.reader.policies.current(of: "prices") == nil {
            #expect(try await store.reconcile(with: centre) != nil)
        }
        try await store.put(prices, "tea", price)
        return (store, store.reader.author.generation)
    }

    private func copy(_ from: String, to: String) throws {
        for suffix in ["", "-wal", "-shm"] {
            try? FileManager.default.removeItem(atPath: to + suffix)
        }
        try FileManager.default.copyItem(atPath: from, toPath: to)
    }

    /// `step` is the milliseconds between two heartbeats. More than 2000 in either direction counts
    /// as a jump, which suggests that a virtual machine was restored from a snapshot.
    @Test(arguments: [(2000, true), (2001, false), (-2001, false)])
    func `continues the generation unless the clock had jumped`(step: Int, continues: Bool)
        async throws
    {
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let (store, generation) = try await startAndWrite("1")
        store.heartbeat(at: store.reader.nowMs)
        store.heartbeat(at: store.reader.nowMs.advanced(by: step))
        store.close()
        #expect(try await (startAndWrite("2").generation == generation) == continues)
    }

    @Test func `continues the generation without adding a log`() async throws {
        defer { try? FileManager.default.removeItem(atPath: folder) }
        var generations: Set<WriterGeneration> = []
        for price in 1...5 {
            let (store, generation) = try await startAndWrite("\(price)")
            generations.insert(generation)
            #expect(try await store.reconcile(with: centre) != nil)
            store.close()
        }
        #expect(generations.count == 1)
        #expect(try centre.values(prices, "tea") == ["5"])
        #expect(try centre.reader.readDigests { try $0.logs(of: prices) }.count == 1)
    }

    @Test func `begins a new generation after a disk restore or a power loss`() async throws {
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let path = mesh.path(identity)
        let (firstStore, firstGeneration) = try await startAndWrite("1")
        firstStore.close()
        try copy(path, to: path + ".kept")
        let (secondStore, secondGeneration) = try await startAndWrite("2")
        #expect(secondGeneration == firstGeneration)
        #expect(try await secondStore.reconcile(with: centre) != nil)
        secondStore.close()
        // The restored disk lacks the second write, which becomes a sibling of the third.
        try copy(path + ".kept", to: path)
        let (thirdStore, thirdGeneration) = try await startAndWrite("3")
        #expect(thirdGeneration != firstGeneration)
        #expect(try await thirdStore.reconcile(with: centre) != nil)
        #expect(Set(try centre.values(prices, "tea")) == ["2", "3"])
        thirdStore.close()
        // A power loss empties the in-memory folder.
        try FileManager.default.removeItem(atPath: watermarkPath)
        let (fourthStore, fourthGeneration) = try await startAndWrite("4")
        #expect(fourthGeneration != thirdGeneration)
        fourthStore.close()
    }

    @Test func `begins a new generation on a copy from before the last start`() async throws {
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let path = mesh.path(identity)
        let (firstStore, firstGeneration) = try await startAndWrite("1")
        firstStore.close()
        try copy(path, to: path + ".kept")
        let (secondStore, secondGeneration) = try await startAndWrite("2")
        #expect(secondGeneration == firstGeneration)
        secondStore.close()
        // The copy repeats the same write, but must not do so in the same log.
        try copy(path + ".kept", to: path)
        let (thirdStore, thirdGeneration) = try await startAndWrite("2")
        #expect(thirdGeneration != firstGeneration)
        thirdStore.close()
    }

    @Test func `continues only if the store has reached the watermark`() {
        // A watermark holds the random epoch that the last start chose, the position of the change
        // feed, and how many sequence numbers the generation has used.
        let epoch: [UInt8] = [1, 2, 3, 4, 5, 6, 7, 8]
        let watermark = WriteWatermark(
            epoch: epoch, position: FeedPosition(column: 9), recordsWritten: 7)
        func continues(_ epoch: [UInt8], _ position: UInt64, _ written: UInt64) -> Bool {
            let node = identity.certificate.node
            let stored = StoredStart(
                node: node, generation: WriterGeneration(5), incarnation: Incarnation(1),
                epoch: epoch,
                position: FeedPosition(column: position), recordsWritten: written)
            let start = StartDecision(
                stored, watermark: watermark, node: node, random: [UInt8](repeating: 3, count: 24),
                wall: 0)
            return start.generation == WriterGeneration(5) && start.recordsWritten == written
        }
        #expect(continues(epoch, 9, 7))
        // The process was killed before it could update the watermark.
        #expect(continues(epoch, 10, 8))
        #expect(!continues(epoch, 8, 7))
        // Only a part of the disk was restored.
        #expect(!continues(epoch, 9, 6))
        #expect(!continues(epoch.reversed(), 9, 7))
        #expect(!continues([], 9, 7))
    }

    @Test func `trusts only an intact watermark in a private in-memory folder`() throws {
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let files = FileManager.default
        let watermark = WriteWatermark(
            epoch: [1, 2, 3, 4, 5, 6, 7, 8], position: FeedPosition(column: 9), recordsWritten: 7)
        let first = try #require(WatermarkFile(folder))
        first.write(watermark)
        // A second process cannot use the folder at the same time.
        #expect(WatermarkFile(folder) == nil)
        first.unlock()
        #expect(WatermarkFile(folder)?.read() == watermark)
        #expect(WatermarkFile("/") == nil)
        #expect(WatermarkFile(folder + "/none") == nil)
        try files.setAttributes([.posixPermissions: 0o777], ofItemAtPath: folder)
        #expect(WatermarkFile(folder) == nil)
        try files.setAttributes([.posixPermissions: 0o700], ofItemAtPath: folder)
        var bytes = try Data(contentsOf: URL(fileURLWithPath: watermarkPath))
        bytes[8] ^= 1
        try bytes.write(to: URL(fileURLWithPath: watermarkPath))
        #expect(WatermarkFile(folder)?.read() == nil)
        try files.removeItem(atPath: watermarkPath)
        try files.createSymbolicLink(
            atPath: watermarkPath, withDestinationPath: mesh.directory + "/elsewhere")
        #expect(WatermarkFile(folder) == nil)
    }
}
