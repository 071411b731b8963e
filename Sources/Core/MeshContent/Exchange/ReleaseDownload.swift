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
    /// The deltas of the manifest, and once the layout is known those of the chunks.
    var deltas: DeltaQueue = DeltaQueue()
    /// Whether a patch has supplied any of `manifestBytes`.
    var isManifestPatched: Bool = false
    var unannounced: [Int] = []
    var storedBytes: UInt64 = 0

    init(_ manifest: Digest, byteCount: Int, audience: Audience, old: Digest?) {
        self.manifest = manifest
        self.audience = audience
        self.old = old
        manifestByteCount = byteCount
        guard let old else { return }
        let offsets = stride(from: 0, to: byteCount, by: Delta.targetBytesMax)
        deltas = DeltaQueue(offsets.map { Delta(.manifest(offset: $0), of: manifest, base: old) })
    }

    var isComplete: Bool { layout != nil && missing == 0 }

    /// The stored bytes and a share of the arriving patch's target, so that a long patch on a slow
    /// link does not look like a stall.
    var progressBytes: UInt64 {
        guard let layout, let patch = deltas.current else { return storedBytes }
        let awaited: Int = layout.byteCount(of: patch.delta.chunks.filter { chunks[$0] != .stored })
        return storedBytes + UInt64(patch.receivedShare(of: awaited))
    }

    /// The progress including the manifest.
    var arrivedBytes: UInt64 {
        let manifestPatch: Int = layout == nil ? deltas.current?.receivedBytes ?? 0 : 0
        return progressBytes &+ UInt64(manifestBytes.count + manifestPatch)
    }

    mutating func setLayout(_ layout: Layout, old oldLayout: Layout?, isStored: (Int) -> Bool) {
        self.layout = layout
        chunks = layout.chunks.indices.map { isStored($0) ? .stored : .missing }
        missing = chunks.count { $0 != .stored }
        storedBytes = zip(layout.chunks, chunks).reduce(0) {
            $0 + ($1.1 == .stored ? UInt64($1.0.byteCount) : 0)
        }
        deltas = DeltaQueue()
        guard missing > 0, let old, let oldLayout else { return }
        let plan: [Delta.Subject] = DeltaPlanner.plan(from: oldLayout, to: layout)
        deltas = DeltaQueue(plan.map { Delta($0, of: manifest, base: old) })
    }

    /// Starts the delta that continues the manifest, if there is one and none is under way.
    mutating func advanceManifestDeltas() {
        let offset: Int = manifestBytes.count
        let needed: Int = min(manifestByteCount - offset, Delta.targetBytesMax)
        deltas.advance { $0.subject == .manifest(offset: offset) ? needed : 0 }
    }

    /// Takes a part of a patch. After the last one it returns the unverified target.
    mutating func receivePatch(
        _ response: ContentMessage.Response, part: Int, of delta: Delta, store: some ContentSource,
        counters: inout Counters<ContentEvent>
    ) -> [UInt8]? {
        guard var download = deltas.current, download.delta == delta else {
            counters.add(.answerLate)
            return nil
        }
        switch download.receive(response, part: part) {
        case .incomplete: deltas.current = download
        case .failed(let event):
            counters.add(event)
            deltas.endCurrent()
        case .complete(let patch):
            deltas.endCurrent()
            guard let base = delta.readBase(from: store) else {
                counters.add(.baseLacking)
                return nil
            }
            let size: Int = layout?.byteCount(of: delta.chunks) ?? download.bytesMax
            if let target = DeltaCodec.apply(patch, to: base, byteCount: size) { return target }
            counters.add(.deltaWrong)
        }
        return nil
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
    ) -> [Int]? {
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
        var indices: [Int] = []
        var bytes = 0
        var chunk = first
        // Request consecutive chunks, because they are adjacent on disk.
        while chunk < chunks.count, chunks[chunk] == .missing, has(chunk), !hasNearerSource(chunk),
            indices.count < tuning.requestChunksMax, bytes < bytesMax
        {
            indices.append(chunk)
            bytes += Int(layout.chunks[chunk].byteCount)
            chunks[chunk] = .requested
            chunk += 1
        }
        cursor = chunk
        return indices
    }

    mutating func requeue(_ subject: RequestWindow.Request.Subject) {
        switch subject {
        case .manifest: isManifestRequested = false
        case .chunks(let indices): requeue(chunks: indices)
        case .patch(let delta, let part):
            if deltas.current?.delta == delta { deltas.current?.requeue(part) }
        }
    }

    /// Requeues a request, or gives up a patch that has timed out too often.
    mutating func timeOut(_ subject: RequestWindow.Request.Subject) {
        requeue(subject)
        guard case .patch(let delta, let part) = subject, deltas.current?.delta == delta else {
            return
        }
        if deltas.current?.recordTimeout(of: part) == true { deltas.endCurrent() }
    }

    private mutating func requeue(chunks indices: [Int]) {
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
