// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshContent
internal import MeshCore

/// The files that an operator edits and publishes to one channel. Their bytes are random, so they
/// do not compress, and no removed bytes ever return.
final class SourceFolder {
    private static let page: String = "index.html"

    let channel: String
    private(set) var files: [String: Data] = [:]
    private var chunks: [String: [(chunk: Manifest.Chunk, bytes: [UInt8])]] = [:]
    private var nameCount: Int = 0
    private var version: UInt64 = 0
    private let scheduler: Scheduler

    init(channel: String, scheduler: Scheduler) {
        self.channel = channel
        self.scheduler = scheduler
        write(randomBytes(2000), to: Self.page)
    }

    private var assets: [String] { files.keys.filter { $0 != Self.page }.sorted() }

    /// Replaces everything but the page with a download that takes about half a minute.
    func replaceAssets() {
        for path in assets { write(nil, to: path) }
        for _ in 0..<4 { write(randomBytes(scheduler.draw(in: 200_000...400_000)), to: newName()) }
    }

    func correctPage() { edit(Self.page) }

    func changeAtRandom() {
        let choice: Int = scheduler.draw(below: 5)
        guard choice > 0, !assets.isEmpty else {
            return write(randomBytes(scheduler.draw(in: 1000...150_000)), to: newName())
        }
        let path: String = scheduler.pick(assets)
        switch choice {
        case 1: correctPage()
        case 2: edit(path)
        case 3:
            write(files[path].map { [UInt8]($0) }, to: newName())
            write(nil, to: path)
        default:
            write(nil, to: path)
            // Otherwise this release could equal an earlier one.
            correctPage()
        }
    }

    /// The next release, with its manifest and the bytes of its chunks.
    func release(created: UInt64) -> (Release, manifest: [UInt8], chunks: [Digest: [UInt8]]) {
        let entries: [Manifest.File] = chunks.map { path, parts in
            Manifest.File(path: path, isExecutable: false, chunks: parts.map { $0.chunk })
        }
        let manifest = Manifest(channel: channel, files: entries)
        let encoded: [UInt8] = manifest.encoded
        version += 1
        let release = Release(
            channel: channel, number: ReleaseNumber(epoch: 1, version: version), audience: .all,
            manifest: Manifest.id(ofManifest: encoded), manifestBytes: UInt32(encoded.count),
            totalBytes: manifest.byteCount, files: UInt32(entries.count), created: created)
        var bytes: [Digest: [UInt8]] = [:]
        for part in chunks.values.joined() { bytes[part.chunk.id] = part.bytes }
        return (release, encoded, bytes)
    }

    private func edit(_ path: String) {
        var bytes = [UInt8](files[path] ?? Data())
        let start: Int = scheduler.draw(below: bytes.count - 40)
        bytes.replaceSubrange(start..<start + 40, with: randomBytes(scheduler.draw(in: 40...200)))
        write(bytes, to: path)
    }

    /// - Parameter bytes: nil removes the file.
    private func write(_ bytes: [UInt8]?, to path: String) {
        files[path] = bytes.map { Data($0) }
        chunks[path] = nil
        var rest: ArraySlice<UInt8> = (bytes ?? [])[...]
        while !rest.isEmpty {
            let length: Int = rest.withUnsafeBytes { Chunker.firstChunkLength($0) }
            let part = Array(rest.prefix(length))
            let chunk = Manifest.Chunk(id: Manifest.id(of: part), byteCount: UInt32(length))
            chunks[path, default: []].append((chunk, part))
            rest = rest.dropFirst(length)
        }
    }

    private func newName() -> String {
        nameCount += 1
        return "asset-\(nameCount).bin"
    }

    private func randomBytes(_ count: Int) -> [UInt8] {
        let words: [UInt64] = (0...count / 8).map { _ in scheduler.draw() }
        return words.withUnsafeBytes { Array($0.prefix(count)) }
    }
}
