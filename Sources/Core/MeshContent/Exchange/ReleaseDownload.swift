// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The state of one release's download: first its manifest, then each of its chunks.
struct ReleaseDownload {
    enum ChunkState: UInt8 {
        case missing
        case requested
        case stored
    }

    let manifest: Digest
    let audience: Audience
    let manifestByteCount: Int
    /// The manifest of a stored release against which peers may send patches.
    let old: Digest?
    var manifestBytes: [UInt8] = []
    var isManifestRequested = false
    var layout: Layout?
    var chunks: [ChunkState] = []
    var missing = 0
    /// The index at which the search for missing chunks resumes.
    var cursor = 0
    /// For each chunk that can be sent as a patch: the consecutive changed chunks that include it
    /// (`run`), and the chunks of the old release against which they are patched (`base`).
    var bases: [Int: (run: [Int], base: [Int])] = [:]
    var unannounced: [Int] = []
    var storedBytes: UInt64 = 0

    init(_ manifest: Digest, byteCount: Int, audience: Audience, old: Digest?) {
        self.manifest = manifest
        self.audience = audience
        self.old = old
        manifestByteCount = byteCount
    }

    var isComplete: Bool { layout != nil && missing == 0 }

    mutating func setLayout(_ layout: Layout, old: Layout?, isStored: (Int) -> Bool) {
        self.layout = layout
        chunks = layout.chunks.indices.map { isStored($0) ? .stored : .missing }
        missing = chunks.count { $0 != .stored }
        storedBytes = zip(layout.chunks, chunks).reduce(0) {
            $0 + ($1.1 == .stored ? UInt64($1.0.byteCount) : 0)
        }
        if missing > 0, let old { bases = layout.bases(in: old) }
    }

    mutating func markStored(_ chunk: Int) {
        guard chunks[chunk] != .stored, let layout else { return }
        chunks[chunk] = .stored
        missing -= 1
        storedBytes += UInt64(layout.chunks[chunk].byteCount)
        unannounced.append(chunk)
    }

    /// Chooses the chunks of the next request to a peer, rarest first, and marks them as requested.
    ///
    /// - Parameters:
    ///   - bytesMax: no chunk is added once the request has reached this size.
    ///   - has: whether the peer has a chunk.
    ///   - hasNearerSource: whether a nearer peer has it, and will be asked instead.
    ///   - holders: how many other peers have it.
    mutating func next(
        _ tuning: ContentTuning, bytes bytesMax: Int, has: (Int) -> Bool,
        hasNearerSource: (Int) -> Bool,
        holders: (Int) -> Int
    ) -> (indices: [Int], base: [Int]?)? {
        guard let layout, missing > 0 else { return nil }
        var candidates: [Int] = []
        var visited = 0
        var index = cursor
        while visited < chunks.count, candidates.count < tuning.candidatesMax {
            if index >= chunks.count { index = 0 }
            if chunks[index] == .missing, has(index), !hasNearerSource(index) {
                candidates.append(index)
            }
            index += 1
            visited += 1
        }
        guard let rarest = candidates.map(holders).min(),
            let first = candidates.first(where: { holders($0) == rarest })
        else { return nil }
        if let (run, base) = bases[first], run.allSatisfy({ chunks[$0] == .missing && has($0) }) {
            for chunk in run { chunks[chunk] = .requested }
            return (run, base)
        }
        var indices: [Int] = []
        var bytes = 0
        var chunk = first
        // Request consecutive chunks, because they are adjacent on disk.
        while chunk < chunks.count, chunks[chunk] == .missing, has(chunk), !hasNearerSource(chunk),
            indices.count < tuning.requestChunksMax, bytes < bytesMax,
            bases[chunk] == nil || chunk == first
        {
            indices.append(chunk)
            bytes += Int(layout.chunks[chunk].byteCount)
            chunks[chunk] = .requested
            chunk += 1
        }
        cursor = chunk
        return (indices, nil)
    }

    mutating func requeue(_ indices: [Int]) {
        for chunk in indices
        where chunks.indices.contains(chunk) && chunks[chunk] == .requested {
            chunks[chunk] = .missing
        }
        cursor = min(cursor, indices.min() ?? cursor)
    }
}

extension [Int] {
    var ranges: [Range<Int>] {
        var ranges: [Range<Int>] = []
        for number in sorted() {
            if let last = ranges.last, last.upperBound == number {
                ranges[ranges.count - 1] = last.lowerBound..<(number + 1)
            } else {
                ranges.append(number..<(number + 1))
            }
        }
        return ranges
    }
}
