// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshContent
import MeshCore
import MeshCrypto
import MeshStore
import MeshTesting
import Testing

@testable import MeshContentStore

/// A content release is a tree of files that servers download in hashed chunks. These tests feed
/// chunks of the channel "menu" to a store in a temporary directory, and inspect its files.
/// A store's `reserve` is the number of bytes that it must leave free on the disk.
@Suite struct `The content store on disk` {
    private let root = NSTemporaryDirectory() + "mesh-shelf-\(UUID().uuidString)"

    private func randomBytes(_ count: Int, _ seed: UInt64) -> [UInt8] {
        var random = SeededGenerator(seed: seed)
        return (0..<count).map { _ in UInt8(truncatingIfNeeded: random.next() >> 32) }
    }

    /// A manifest of some files, with every chunk's bytes.
    private func release(_ files: [String: [UInt8]]) -> (
        id: Digest, bytes: [UInt8], chunks: [Digest: [UInt8]]
    ) {
        var chunks: [Digest: [UInt8]] = [:]
        let list = files.map { path, bytes in
            var start = 0
            let parts = Chunker.lengths(bytes).map { length in
                defer { start += length }
                let part = Array(bytes[start..<(start + length)])
                chunks[Manifest.id(of: part)] = part
                return Manifest.Chunk(id: Manifest.id(of: part), byteCount: UInt32(length))
            }
            return Manifest.File(path: path, isExecutable: path.hasSuffix(".sh"), chunks: parts)
        }
        let bytes = Manifest(channel: "menu", files: list).encoded
        return (Manifest.id(ofManifest: bytes), bytes, chunks)
    }

    /// Writes the chunks that the store lacks, and returns how many were written.
    @discardableResult
    private func download(
        _ store: DiskContentStore,
        _ release: (id: Digest, bytes: [UInt8], chunks: [Digest: [UInt8]]),
        atMost most: Int = .max
    ) throws -> Int {
        try store.begin(release.id, release.bytes, channel: "menu")
        let layout = try #require(store.layout(release.id))
        var written = 0
        for (index, chunk) in layout.chunks.enumerated() where !store.hasChunk(release.id, index) {
            guard written < most else { return written }
            #expect(store.write(release.id, index, bytes: release.chunks[chunk.id] ?? []))
            written += 1
        }
        return written
    }

    private func contents(_ path: String) -> [UInt8]? {
        FileManager.default.contents(atPath: "\(root)/menu/active/\(path)").map(Array.init)
    }

    @Test func `stores a release as plain files, which stay active after a restart`()
        throws
    {
        try Sodium.start()
        let store = try DiskContentStore(root: root, reserve: 0)
        let first = release(["a/b": randomBytes(90_000, 1), "run.sh": [1], "empty": []])
        try download(store, first)
        #expect(!store.isComplete(first.id) && store.active("menu") == nil)
        try store.finish(first.id)
        try store.activate("menu", ReleaseNumber(epoch: 1, version: 2), manifest: first.id)
        #expect(contents("a/b") == randomBytes(90_000, 1) && contents("empty") == [])
        #expect(FileManager.default.isExecutableFile(atPath: "\(root)/menu/active/run.sh"))
        let again = try DiskContentStore(root: root, reserve: 0)
        #expect(again.active("menu") == ReleaseNumber(epoch: 1, version: 2))
        #expect(again.isComplete(first.id))
        try FileManager.default.removeItem(atPath: root)
    }

    @Test func `hard-links identical files, and reuses stored chunks`()
        throws
    {
        try Sodium.start()
        let store = try DiskContentStore(root: root, reserve: 0)
        let same = randomBytes(500_000, 2)
        var other = randomBytes(600_000, 3)
        try download(store, release(["same": same, "other": other]))
        let first = release(["same": same, "other": other])
        try store.finish(first.id)
        other.replaceSubrange(300_000..<300_010, with: randomBytes(10, 4))
        let second = release(["same": same, "moved": same, "other": other])
        // Only the one or two chunks around the ten changed bytes are downloaded.
        #expect(try download(store, second) <= 2)
        try store.finish(second.id)
        let inodes = ["\(first.id)/same", "\(second.id)/same", "\(second.id)/moved"].map { name in
            (try? FileManager.default.attributesOfItem(atPath: "\(root)/menu/trees/\(name)"))?[
                .systemFileNumber] as? Int
        }
        #expect(Set(inodes).count == 1 && inodes[0] != nil)
        // Collecting the old release keeps the files that the new one shares.
        try store.activate("menu", ReleaseNumber(epoch: 1, version: 4), manifest: second.id)
        store.prune(
            "menu", keeping: [second.id], numbers: [ReleaseNumber(epoch: 1, version: 4)])
        #expect(contents("same") == same && contents("other") == other)
        #expect(!FileManager.default.fileExists(atPath: "\(root)/menu/trees/\(first.id)"))
        try FileManager.default.removeItem(atPath: root)
    }

    @Test func `drops an unfinished download, but not a complete release`() throws {
        try Sodium.start()
        let store = try DiskContentStore(root: root, reserve: 0)
        let (first, second) = (
            release(["a": randomBytes(900_000, 5)]), release(["b": randomBytes(900_000, 6)])
        )
        try download(store, first)
        try store.finish(first.id)
        #expect(try download(store, second, atMost: 7) == 7)
        store.dropUnfinished(first.id)
        store.dropUnfinished(second.id)
        let left = try FileManager.default.contentsOfDirectory(atPath: "\(root)/menu/trees")
        #expect(
            left == ["\(first.id)"] && store.isComplete(first.id) && store.layout(second.id) == nil)
        try FileManager.default.removeItem(atPath: root)
    }

    @Test func `resumes a download, and refetches chunks with a wrong hash`() throws {
        try Sodium.start()
        let first = release(["a": randomBytes(900_000, 5)])
        let before = try download(try DiskContentStore(root: root, reserve: 0), first, atMost: 7)
        #expect(before == 7)
        // Simulate a chunk that a power cut has torn.
        let part = "\(root)/menu/trees/\(first.id).part/a"
        let file = try #require(FileHandle(forWritingAtPath: part))
        try file.seek(toOffset: 20_000)
        file.write(Data([1, 2, 3]))
        try file.close()
        let store = try DiskContentStore(root: root, reserve: 0)
        let count = Layout(try Manifest(decoding: first.bytes)).chunks.count
        // Six of the seven stored chunks are intact, and are not downloaded again.
        #expect(try download(store, first) == count - 6)
        try store.finish(first.id)
        try store.activate("menu", ReleaseNumber(epoch: 1, version: 2), manifest: first.id)
        #expect(contents("a") == randomBytes(900_000, 5))
        try FileManager.default.removeItem(atPath: root)
    }

    @Test
    func `detects a corrupt chunk, and withholds it until it is repaired`()
        throws
    {
        try Sodium.start()
        let store = try DiskContentStore(root: root, reserve: 0)
        let first = release(["a": randomBytes(300_000, 6), "b": randomBytes(40_000, 7)])
        try download(store, first)
        try store.finish(first.id)
        #expect(store.scrub(first.id, from: 0, budget: .max).damaged.isEmpty)
        let path = "\(root)/menu/trees/\(first.id)/a"
        chmod(path, 0o644)
        let file = try #require(FileHandle(forWritingAtPath: path))
        try file.seek(toOffset: 150_000)
        file.write(Data([0xff, 0x00]))
        try file.close()
        let corrupt = store.scrub(first.id, from: 0, budget: .max).damaged
        #expect(corrupt.count == 1 && store.damagedFiles == [path])
        let index = corrupt[0]
        #expect(!store.hasChunk(first.id, index) && store.read(first.id, index) == nil)
        let layout = try #require(store.layout(first.id))
        #expect(store.write(first.id, index, bytes: first.chunks[layout.chunks[index].id] ?? []))
        #expect(store.damagedFiles.isEmpty && store.read(first.id, index) != nil)
        #expect(store.scrub(first.id, from: 0, budget: .max).damaged.isEmpty)
        try FileManager.default.removeItem(atPath: root)
    }

    @Test func `refuses a release that does not fit, or whose paths escape its directory`()
        throws
    {
        try Sodium.start()
        let store = try DiskContentStore(root: root, reserve: 1 << 50)
        #expect(throws: StoreError.self) {
            try store.begin(release(["a": [1]]).id, release(["a": [1]]).bytes, channel: "menu")
        }
        let unreserved = try DiskContentStore(root: root, reserve: 0)
        let escaping = Manifest(
            channel: "menu", files: [Manifest.File(path: "../x", isExecutable: false, chunks: [])])
        let bytes = escaping.encoded
        #expect(throws: StoreError.self) {
            try unreserved.begin(Manifest.id(ofManifest: bytes), bytes, channel: "menu")
        }
        #expect(!FileManager.default.fileExists(atPath: "\(root)/menu"))
        try FileManager.default.removeItem(atPath: root)
    }

    @Test func `does not write through a planted symbolic link`() throws {
        try Sodium.start()
        let store = try DiskContentStore(root: root, reserve: 0)
        let first = release(["a": randomBytes(20_000, 8)])
        let victim = root + "-victim"
        _ = FileManager.default.createFile(atPath: victim, contents: Data([9]))
        try FileManager.default.createDirectory(
            atPath: "\(root)/menu/trees/\(first.id).part", withIntermediateDirectories: true)
        try FileManager.default.createSymbolicLink(
            atPath: "\(root)/menu/trees/\(first.id).part/a", withDestinationPath: victim)
        #expect(throws: StoreError.self) {
            try store.begin(first.id, first.bytes, channel: "menu")
        }
        #expect(FileManager.default.contents(atPath: victim) == Data([9]))
        try FileManager.default.removeItem(atPath: root)
        try FileManager.default.removeItem(atPath: victim)
    }
}

extension DiskContentStore {
    fileprivate convenience init(root: String, reserve: UInt64) throws {
        try self.init(root: root, reserve: reserve) { Issue.record("cannot \($0): \($1)") }
    }
}
