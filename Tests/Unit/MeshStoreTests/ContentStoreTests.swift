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
    private typealias Files = (id: Digest, bytes: [UInt8], chunks: [Digest: [UInt8]])

    private let root = NSTemporaryDirectory() + "mesh-shelf-\(UUID().uuidString)"

    private func randomBytes(_ count: Int, _ seed: UInt64) -> [UInt8] {
        var random = SeededGenerator(seed: seed)
        return (0..<count).map { _ in UInt8(truncatingIfNeeded: random.next() >> 32) }
    }

    /// A manifest of some files, with every chunk's bytes.
    private func release(_ files: [String: [UInt8]], channel: String = "menu") -> Files {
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
        let bytes = Manifest(channel: channel, files: list).encoded
        return (Manifest.id(ofManifest: bytes), bytes, chunks)
    }

    /// Writes the chunks that the store lacks, and returns how many were written.
    @discardableResult
    private func download(
        _ store: DiskContentStore,
        _ release: Files,
        atMost most: Int = .max
    ) throws -> Int {
        try store.begin(
            release.id, release.bytes, channel: Manifest(decoding: release.bytes).channel)
        defer { store.endWrites() }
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

    private func treeNames() throws -> Set<String> {
        Set(try FileManager.default.contentsOfDirectory(atPath: "\(root)/menu/trees"))
    }

    private func inode(_ name: String) throws -> UInt64 {
        try #require(FileStamp(fileAt: "\(root)/menu/trees/\(name)")).inode
    }

    private func overwrite(_ name: String, at offset: UInt64) throws {
        let path: String = "\(root)/menu/trees/\(name)"
        chmod(path, 0o644)
        let file = try #require(FileHandle(forWritingAtPath: path))
        try file.seek(toOffset: offset)
        file.write(Data([1, 2, 3, 4]))
        try file.close()
    }

    /// Whether a tree's first file would be linked without hashing.
    private func isStamped(_ release: Files, in store: DiskContentStore) throws -> Bool {
        let tree = try #require(store.trees[release.id])
        let file = try ReleaseFile(0, of: tree.layout, at: tree.filePath(0), stamps: store.stamps)
        return file.verifiedStamp != nil
    }

    private func complete(_ release: Files, in store: DiskContentStore) throws {
        try download(store, release)
        try store.finish(release.id)
    }

    private func expectIntact(_ release: Files, in store: DiskContentStore) throws {
        try store.finish(release.id)
        #expect(store.isComplete(release.id))
        #expect(store.scrub(release.id, from: 0, budget: .max).damaged.isEmpty)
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

    @Test func `keeps the cause of a failed write`() throws {
        try Sodium.start()
        let store = try DiskContentStore(root: root, reserve: 0)
        let files = release(["a": [1]])
        try download(store, files, atMost: 0)
        let path: String = try #require(store.trees[files.id]).filePath(0)
        try FileManager.default.removeItem(atPath: path)
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: false)
        #expect(!store.write(files.id, 0, bytes: [1]))
        errno = ENOSPC
        #expect(store.writeError == EISDIR)
        #expect(!store.write(release(["b": [2]]).id, 0, bytes: [2]))
        #expect(store.writeError == 0)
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

    @Test func `prunes a suspended download, but not a complete release`() throws {
        try Sodium.start()
        let store = try DiskContentStore(root: root, reserve: 0)
        let (first, second) = (
            release(["a": randomBytes(900_000, 5)]), release(["b": randomBytes(900_000, 6)])
        )
        try download(store, first)
        try store.finish(first.id)
        #expect(try download(store, second, atMost: 7) == 7)
        store.suspend(first.id)
        store.suspend(second.id)
        store.prune("menu", keeping: [first.id], numbers: [], sparesUnfinished: true)
        #expect(try treeNames() == ["\(first.id)", "\(second.id).part"])
        store.prune("menu", keeping: [first.id, second.id], numbers: [])
        #expect(try treeNames() == ["\(first.id)"])
        #expect(store.isComplete(first.id) && store.manifestBytes(second.id) == nil)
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

    @Test(arguments: [false, true])
    func `moves a partial file to each correction, and back`(restarts: Bool) throws {
        try Sodium.start()
        var store = try DiskContentStore(root: root, reserve: 0)
        let film: [UInt8] = randomBytes(900_000, 9)
        let first: Files = release(["film": film, "page": [1]])
        let second: Files = release(["films/renamed": film, "page": [2]])
        try download(store, first, atMost: 7)
        let original: UInt64 = try inode("\(first.id).part/film")
        store.suspend(first.id)
        if restarts { store = try DiskContentStore(root: root, reserve: 0) }
        try download(store, second, atMost: 5)
        #expect(try treeNames() == ["\(second.id).part"])
        store.suspend(second.id)
        if restarts { store = try DiskContentStore(root: root, reserve: 0) }
        #expect(try download(store, first) == first.chunks.count - 12)
        try expectIntact(first, in: store)
        #expect(try inode("\(first.id)/film") == original)
        try FileManager.default.removeItem(atPath: root)
    }

    @Test func `copies from a moved file into its duplicate`() throws {
        try Sodium.start()
        let store = try DiskContentStore(root: root, reserve: 0)
        let film: [UInt8] = randomBytes(900_000, 9)
        let first: Files = release(["film": film])
        let second: Files = release(["copy": film, "film": film])
        try download(store, first, atMost: 7)
        store.suspend(first.id)
        #expect(try download(store, second) == second.chunks.count - 7)
        try expectIntact(second, in: store)
        try FileManager.default.removeItem(atPath: root)
    }

    @Test(arguments: [false, true])
    func `copies the chunks of another channel's download`(isSuspended: Bool) throws {
        try Sodium.start()
        let store = try DiskContentStore(root: root, reserve: 0)
        let film: [UInt8] = randomBytes(900_000, 9)
        let other: Files = release(["film": film], channel: "signs")
        let own: Files = release(["film": film])
        try download(store, other, atMost: 7)
        if isSuspended { store.suspend(other.id) }
        try download(store, own, atMost: 0)
        #expect(try download(store, other) == other.chunks.count - 7)
        #expect(try download(store, own) == own.chunks.count - 7)
        try expectIntact(own, in: store)
        try expectIntact(other, in: store)
        try FileManager.default.removeItem(atPath: root)
    }

    @Test func `keeps only the largest of a channel's abandoned downloads`() throws {
        try Sodium.start()
        let store = try DiskContentStore(root: root, reserve: 0)
        let large: Files = release(["film": randomBytes(1_600_000, 10)])
        let small: Files = release(["film": randomBytes(1_200_000, 11)])
        let page: Files = release(["page": [1]])
        for abandoned in [large, small] {
            try download(store, abandoned)
            store.suspend(abandoned.id)
        }
        try complete(page, in: store)
        #expect(try treeNames() == ["\(large.id).part", "\(page.id)"])
        #expect(try download(store, large) == 0)
        try expectIntact(large, in: store)
        try FileManager.default.removeItem(atPath: root)
    }

    @Test func `takes an abandoned download's chunks before removing it for space`() throws {
        try Sodium.start()
        let film: [UInt8] = randomBytes(900_000, 9)
        let first: Files = release(["film": film, "old": randomBytes(1_200_000, 11)])
        let edited: Files = release(["film": [0] + film])
        try download(try DiskContentStore(root: root, reserve: 0), first)
        // `begin` would refuse under this reserve, which makes any disk short of space.
        let store = try DiskContentStore(root: root, reserve: 1 << 50)
        let tree = DiskContentStore.Tree(
            layout: try store.makeLayout(edited.bytes),
            path: "\(root)/menu/trees/\(edited.id).part", isComplete: false)
        store.trees[edited.id] = tree
        var builder = TreeBuilder(tree, on: store)
        try builder.run()
        #expect(try treeNames() == ["\(edited.id).part"])
        let newChunks: Set<Digest> = Set(edited.chunks.keys).subtracting(first.chunks.keys)
        #expect(try download(store, edited) == newChunks.count)
        try expectIntact(edited, in: store)
        try FileManager.default.removeItem(atPath: root)
    }

    @Test func `keeps a file's stamp through linking, pruning and a restart`() throws {
        try Sodium.start()
        let store = try DiskContentStore(root: root, reserve: 0)
        let first: Files = release(["a": randomBytes(90_000, 1), "page": [1]])
        let second: Files = release(["a": randomBytes(90_000, 1), "page": [2]])
        try complete(first, in: store)
        #expect(try isStamped(first, in: store))
        try complete(second, in: store)
        #expect(try isStamped(first, in: store))
        store.prune("menu", keeping: [second.id], numbers: [])
        #expect(try isStamped(second, in: DiskContentStore(root: root, reserve: 0)))

        try Data(randomBytes(1000, 2)).write(to: URL(fileURLWithPath: "\(root)/.cache/stamps"))
        let forgetful = try DiskContentStore(root: root, reserve: 0)
        #expect(try !isStamped(second, in: forgetful))
        try complete(first, in: forgetful)
        #expect(try inode("\(first.id)/a") == inode("\(second.id)/a"))
        #expect(try isStamped(second, in: forgetful))
        try FileManager.default.removeItem(atPath: root)
    }

    @Test func `neither links nor stamps a file that another program has written`() throws {
        try Sodium.start()
        let store = try DiskContentStore(root: root, reserve: 0)
        let releases: [Files] = [1, 2, 3].map { release(["a": randomBytes(90_000, 1), "b": [$0]]) }
        try complete(releases[0], in: store)
        try complete(releases[1], in: store)
        try overwrite("\(releases[0].id)/a", at: 10)
        store.prune("menu", keeping: [releases[1].id], numbers: [])
        #expect(try !isStamped(releases[1], in: store))
        #expect(try download(store, releases[2]) == 2)
        try expectIntact(releases[2], in: store)
        try FileManager.default.removeItem(atPath: root)
    }

    @Test(arguments: ["linked", "written"])
    func `does not finish a tree whose file changed during the download`(name: String) throws {
        try Sodium.start()
        let store = try DiskContentStore(root: root, reserve: 0)
        let linked: [UInt8] = randomBytes(90_000, 1)
        try complete(release(["linked": linked]), in: store)
        let next: Files = release(["linked": linked, "written": randomBytes(90_000, 2)])
        try download(store, next)
        try overwrite("\(next.id).part/\(name)", at: 10)
        #expect(throws: StoreError.self) { try store.finish(next.id) }
        #expect(try download(store, next) == 1)
        try expectIntact(next, in: store)
        try FileManager.default.removeItem(atPath: root)
    }

    @Test func `finds silent corruption, and then distrusts the file in every tree`() throws {
        try Sodium.start()
        let store = try DiskContentStore(root: root, reserve: 0)
        let releases: [Files] = [1, 2, 3].map { release(["a": randomBytes(90_000, 1), "b": [$0]]) }
        try complete(releases[0], in: store)
        // A failing disk changes the bytes and leaves the stamp valid.
        let tree = try #require(store.trees[releases[0].id])
        try overwrite("\(releases[0].id)/a", at: 10)
        utimes(tree.filePath(0), [timeval(), timeval()])
        store.stamps.record(FileStamp(fileAt: tree.filePath(0)), content: tree.layout.fileHashes[0])
        try complete(releases[1], in: store)
        #expect(try inode("\(releases[0].id)/a") == inode("\(releases[1].id)/a"))
        let path: String = "\(root)/menu/trees/\(releases[1].id)/a"
        let layout: Layout = try #require(store.layout(releases[1].id))
        let served = try ReleaseFile(0, of: layout, at: path, stamps: store.stamps)
        let isCurrent: (@Sendable () -> Bool)? = served.watch()
        #expect(isCurrent?() == true)

        #expect(store.scrub(releases[0].id, from: 0, budget: .max).damaged == [0])
        #expect(isCurrent?() == false)
        #expect(throws: ReleaseFile.Failure.self) { try served.verify() }
        #expect(try !isStamped(releases[1], in: store))
        #expect(store.read(releases[1].id, 0) == nil)
        #expect(try download(store, releases[2]) == 2)
        try expectIntact(releases[2], in: store)
        try FileManager.default.removeItem(atPath: root)
    }

    @Test(arguments: [0, 4, 45_000, 89_999, 90_002], [false, true])
    func `reads no byte that a disk has changed under a valid stamp`(offset: Int, wasRead: Bool)
        throws
    {
        try Sodium.start()
        let store = try DiskContentStore(root: root, reserve: 0)
        var bytes: [UInt8] = randomBytes(90_003, 1)
        let files: Files = release(["a": bytes])
        try complete(files, in: store)
        let tree = try #require(store.trees[files.id])
        let path: String = tree.filePath(0)
        let file = try ReleaseFile(0, of: tree.layout, at: path, stamps: store.stamps)
        func read() throws -> ArraySlice<UInt8>? {
            var cursor = ReleaseFile.Cursor(offset..<offset + 1)
            var space = [UInt8](repeating: 0, count: file.spaceBytes)
            let piece = try space.withUnsafeMutableBytes { try file.read(&cursor, into: $0) }
            return piece.map { space[$0] }
        }
        for _ in 0..<(wasRead ? 2 : 0) { #expect(try read() == [bytes[offset]]) }

        bytes[offset] ^= 0x80
        chmod(path, 0o644)
        try #require(FileHandle(forWritingAtPath: path)).write(Data(bytes))
        utimes(path, [timeval(), timeval()])
        store.stamps.record(FileStamp(fileAt: path), content: tree.layout.fileHashes[0])
        #expect(file.verifiedStamp != nil)
        #expect(throws: ReleaseFile.Failure.self) { try read() }
        #expect(file.verifiedStamp == nil)
        try FileManager.default.removeItem(atPath: root)
    }

    @Test func `resumes the scrub after a restart`() throws {
        try Sodium.start()
        let store = try DiskContentStore(root: root, reserve: 0)
        let files: Files = release(["film": randomBytes(900_000, 9)])
        try complete(files, in: store)
        try overwrite("\(files.id)/film", at: 899_990)
        let start = Instant(nanoseconds: 0)
        var found: Digest?
        // Each day is too short for more than two chunks.
        for _ in 0..<files.chunks.count where found == nil {
            var scrubber = ContentScrubber(store, bytesPerSecond: 1, now: start)
            for seconds in [60, 300] where found == nil {
                found = scrubber.step(at: start.advanced(by: .seconds(seconds)))
            }
        }
        #expect(found == files.id)
        try FileManager.default.removeItem(atPath: root)
    }

    @Test func `keeps patch parts across a restart, within limits`() throws {
        try Sodium.start()
        let names: [Digest] = (0...PatchFiles.countMax).map { Blake2b.hash([UInt8($0)]) }
        let earlier = try DiskContentStore(root: root, reserve: 0)
        #expect(earlier.appendPatchParts([1], to: names[0]))
        #expect(earlier.appendPatchParts([2], to: names[0]))
        #expect(earlier.appendPatchParts([3], to: names[1]))
        utimes("\(root)/.cache/patches/\(names[1])", [timeval(), timeval()])
        let store = try DiskContentStore(root: root, reserve: 0)
        let huge = [UInt8](repeating: 0, count: PatchFiles.fileBytesMax)
        #expect(!store.appendPatchParts(huge, to: names[0]))
        #expect(store.patchParts(names[0]) == [1, 2] && store.patchParts(names[1]) == nil)
        store.removePatch(names[0])
        #expect(store.patchParts(names[0]) == nil)
        for name in names { #expect(store.appendPatchParts([4], to: name)) }
        let kept: [[UInt8]] = names.compactMap { store.patchParts($0) }
        #expect(kept.count == PatchFiles.countMax)
        try FileManager.default.removeItem(atPath: root)
    }
}

extension DiskContentStore {
    fileprivate convenience init(root: String, reserve: UInt64) throws {
        try self.init(root: root, reserve: reserve) { Issue.record("cannot \($0): \($1)") }
    }
}
