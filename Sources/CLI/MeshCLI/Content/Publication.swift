// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient
import MeshContent
import MeshCore
import MeshTrust

/// The steps that publishing commands share: fetching, verifying and uploading releases.
enum Publication {
    /// Larger requests would cost both ends a page fault for every page; see `Allocator`.
    private static let batchBytesMax: Int = 1 << 20
    /// This bounds the list of indexes in the URL, and the files that one request writes.
    private static let batchChunksMax: Int = 256
    /// The server stores one batch while it receives the next.
    private static let batchesInFlight: Int = 2

    static func latest(
        _ client: NodeClient, _ channel: String, root: RootDocument
    ) async throws -> SignedRelease? {
        guard let bytes = try await client.latestRelease(channel) else { return nil }
        return try verified(bytes, of: channel, root)
    }

    /// Decodes a release from the server, and checks that this channel's publish keys signed it.
    static func verified(
        _ bytes: [UInt8], of channel: String, _ root: RootDocument
    ) throws -> SignedRelease {
        let signed: SignedRelease
        do { signed = try SignedRelease(decoding: bytes, root: root) } catch {
            throw Failure(
                "could not verify the server's release of '\(channel)': \(error); check that the keys belong to this mesh"
            )
        }
        guard signed.release.channel == channel else {
            throw Failure(
                "requested a release of '\(channel)', but the server returned one of '\(signed.release.channel)'; nothing was published"
            )
        }
        return signed
    }

    static func check(publishers: Int, threshold: Int) throws {
        let limit = ContentSpecification.publishersMax
        guard (1...limit).contains(publishers), (1...publishers).contains(threshold) else {
            throw ValidationError(
                "--publishers must be from 1 to \(limit), and --threshold from 1 to --publishers")
        }
    }

    static func audience(_ text: String) throws -> Audience {
        let parts = text.split(separator: ":", maxSplits: 1).map(String.init)
        switch (parts.first, parts.count) {
        case ("all", 1): return .all
        case ("site", 2) where Name.isValid(parts[1]): return .site(parts[1])
        case ("group", 2) where Name.isValid(parts[1]): return .group(parts[1])
        default: throw ValidationError("--to must be all, site:NAME or group:NAME")
        }
    }

    /// Fetches one release and verifies that it is the one that was requested.
    static func release(
        _ number: String, of channel: String, _ client: NodeClient, root: RootDocument
    ) async throws -> Release {
        try await signedRelease(number, of: channel, client, root: root).release
    }

    static func signedRelease(
        _ number: String, of channel: String, _ client: NodeClient, root: RootDocument
    ) async throws -> SignedRelease {
        guard let bytes = try await client.release(number, of: channel) else {
            throw Failure("the server has no release \(number) of '\(channel)'", code: 4)
        }
        let signed: SignedRelease = try verified(bytes, of: channel, root)
        let release: Release = signed.release
        guard "\(release.number)" == number else {
            throw Failure(
                "requested release \(number), but the server returned \(release.number); nothing was published"
            )
        }
        return signed
    }

    /// Starts an upload, and returns the ranges of chunks that the server lacks.
    static func begin(
        _ client: NodeClient, signed: [UInt8], manifest: [UInt8]
    ) async throws -> [[Int]] {
        var body = WireWriter()
        body.long(signed)
        body.append(manifest)
        return try await client.beginPublication(body.bytes).missing
    }

    /// Uploads the chunks that the server lacks, then commits the release.
    ///
    /// - Returns: the number of uploaded chunks.
    @discardableResult
    static func send(
        _ client: NodeClient, _ signed: SignedRelease, manifest: [UInt8], source: ContentFolder
    ) async throws -> Int {
        let missing = try await begin(client, signed: signed.encoded, manifest: manifest)
        let indices = try chunkIndices(missing, of: source.layout.chunks.count)
        try await upload(indices, of: source, as: "\(signed.release.manifest)", to: client)
        try source.snapshot.check(cache: source.cache)
        _ = try await client.commitPublication(signed.encoded)
        return indices.count
    }

    private static func upload(
        _ indices: [Int], of source: ContentFolder, as manifest: String, to client: NodeClient
    ) async throws {
        let chunks: [Manifest.Chunk] = source.layout.chunks
        let bar = ProgressBar(
            "sending", of: indices.reduce(0) { $0 + UInt64(chunks[$1].byteCount) })
        defer { bar.end() }
        try await withThrowingTaskGroup(of: Void.self) { group in
            for (number, batch) in batches(indices, of: chunks).enumerated() {
                let bytes: [UInt8] = try source.bytes(of: batch)
                if number >= batchesInFlight { try await group.next() }
                group.addTask {
                    do {
                        try await client.sendChunks(manifest, ranges(batch), bytes: bytes)
                    } catch let problem as Problem {
                        try source.verify(bytes, as: batch)
                        throw problem
                    }
                    bar.advance(by: bytes.count)
                }
            }
            for try await _ in group {}
        }
    }

    private static func batches(_ indices: [Int], of chunks: [Manifest.Chunk]) -> [[Int]] {
        var batches: [[Int]] = []
        var room: Int = 0
        for index in indices {
            let size = Int(chunks[index].byteCount)
            if size > room || batches.last?.count == batchChunksMax {
                batches.append([])
                room = batchBytesMax
            }
            batches[batches.count - 1].append(index)
            room -= size
        }
        return batches
    }

    static func chunkIndices(_ missing: [[Int]], of count: Int) throws -> [Int] {
        try missing.flatMap { range -> Range<Int> in
            guard range.count == 2, 0 <= range[0], range[0] < range[1], range[1] <= count else {
                throw Failure(
                    "the server requested chunks that are not in the release (\(range)); nothing was published"
                )
            }
            return range[0]..<range[1]
        }
    }

    private static func ranges(_ indices: [Int]) -> [Range<Int>] {
        var ranges: [Range<Int>] = []
        for index in indices {
            if let last = ranges.last, last.upperBound == index {
                ranges[ranges.count - 1] = last.lowerBound..<(index + 1)
            } else {
                ranges.append(index..<(index + 1))
            }
        }
        return ranges
    }
}
