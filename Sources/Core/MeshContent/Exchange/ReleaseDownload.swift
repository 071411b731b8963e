// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The state of one release's download: first its manifest, then each of its chunks.
struct ReleaseDownload {
    let manifest: Digest
    let audience: Audience
    let manifestByteCount: Int
    /// The manifest of a stored release against which peers may send patches.
    let old: Digest?
    var manifestBytes: [UInt8] = []
    var isManifestRequested = false
    var layout: Layout?
    /// The chunks that are not stored.
    private(set) var missing: ChunkSet = ChunkSet()
    private(set) var missingCount: Int = 0
    /// The missing chunks for which no request is outstanding.
    private(set) var unrequested: ChunkSet = ChunkSet()
    /// The serial number of its latest request. The download with the lowest has the next turn.
    var lastTurn: UInt64 = 0
    /// The index at which the search for missing chunks resumes.
    var cursor = 0
    /// The deltas of the manifest, and once the layout is known those of the chunks.
    var deltas: DeltaQueue = DeltaQueue()
    /// Whether a patch has supplied any of `manifestBytes`.
    var isManifestPatched: Bool = false
    /// The links that have supplied `manifestBytes`.
    var manifestSenders: Set<UInt64> = []
    /// After a wrong manifest, one link must supply all parts, so that the fault can be attributed.
    var needsOneSender: Bool = false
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

    var isComplete: Bool { layout != nil && missingCount == 0 }
    var storedChunks: [Int] { layout?.chunks.indices.filter { !missing.contains($0) } ?? [] }

    /// The stored bytes and a share of the arriving patch's target, so that a long patch on a slow
    /// link does not look like a stall.
    var progressBytes: UInt64 {
        guard let layout, let patch = deltas.current else { return storedBytes }
        let awaited: Int = layout.byteCount(of: patch.delta.chunks.filter(missing.contains))
        return storedBytes + UInt64(patch.receivedShare(of: awaited))
    }

    /// The progress including the manifest.
    var arrivedBytes: UInt64 {
        let manifestPatch: Int = layout == nil ? deltas.current?.receivedBytes ?? 0 : 0
        return progressBytes &+ UInt64(manifestBytes.count + manifestPatch)
    }

    mutating func setLayout(_ layout: Layout, old oldLayout: Layout?, isStored: (Int) -> Bool) {
        self.layout = layout
        let lacking: [Int] = layout.chunks.indices.filter { !isStored($0) }
        missing = ChunkSet()
        for chunk in lacking { missing.insert(chunk) }
        missingCount = lacking.count
        unrequested = missing
        storedBytes = UInt64(layout.byteCount(of: storedChunks))
        deltas = DeltaQueue()
        guard missingCount > 0, let old, let oldLayout else { return }
        let plan: [Delta.Subject] = DeltaPlanner.plan(from: oldLayout, to: layout)
        deltas = DeltaQueue(plan.map { Delta($0, of: manifest, base: old) })
    }

    /// Takes a part of a patch. After the last one it returns the unverified target.
    mutating func receivePatch(
        _ response: ContentMessage.Response, part: Int, of delta: Delta,
        store: inout some ContentStore, counters: inout Counters<ContentEvent>
    ) -> [UInt8]? {
        guard deltas.current?.delta == delta, let bytesMax = deltas.current?.bytesMax else {
            counters.add(.answerLate)
            return nil
        }
        switch deltas.current?.receive(response, part: part, store: &store, counters: &counters) {
        case .incomplete?, nil: break
        case .failed(let event)?:
            counters.add(event)
            deltas.endCurrent()
        case .complete(let patch)?:
            deltas.endCurrent()
            guard let base = delta.readBase(from: store) else {
                counters.add(.baseLacking)
                return nil
            }
            if let target = DeltaCodec.apply(patch, to: base, byteCount: bytesMax) {
                return target
            }
            counters.add(.deltaWrong)
        }
        return nil
    }

    mutating func markStored(_ chunk: Int) {
        guard missing.contains(chunk), let layout else { return }
        missing.remove(chunk)
        unrequested.remove(chunk)
        missingCount -= 1
        storedBytes += UInt64(layout.chunks[chunk].byteCount)
        unannounced.append(chunk)
        if isComplete { deltas.endCurrent() }
    }

    /// Chooses the chunks of the next request to a peer, rarest first, and marks them as requested.
    ///
    /// - Parameters:
    ///   - available: the unrequested chunks that the peer may be asked for.
    ///   - bytesMax: no chunk is added once the request has reached this size.
    ///   - holders: how many peers have a chunk.
    mutating func next(
        among available: ChunkSet, bytesMax: Int, _ tuning: ContentTuning, holders: (Int) -> Int
    ) -> [Int]? {
        var candidates: [Int] = available.members(from: cursor, limit: tuning.candidatesMax)
        candidates += available.members(limit: tuning.candidatesMax - candidates.count)
        let counts: [Int] = candidates.map(holders)
        guard let layout, let rarest = counts.min(), let position = counts.firstIndex(of: rarest)
        else { return nil }
        var indices: [Int] = []
        var bytes: Int = 0
        cursor = candidates[position]
        // Request consecutive chunks, because they are adjacent on disk.
        repeat {
            indices.append(cursor)
            bytes += Int(layout.chunks[cursor].byteCount)
            unrequested.remove(cursor)
            cursor += 1
        } while available.contains(cursor) && indices.count < tuning.requestChunksMax
            && bytes < bytesMax
        return indices
    }

    mutating func requeue(_ subject: RequestWindow.Request.Subject) {
        switch subject {
        case .manifest: isManifestRequested = false
        case .chunks(let indices):
            for chunk in indices where missing.contains(chunk) { unrequested.insert(chunk) }
            cursor = min(cursor, indices.min() ?? cursor)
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
