// SPDX-License-Identifier: Apache-2.0

/// The deltas that a release's download has yet to try. It fetches one at a time, which limits its
/// memory, and tries each only once.
struct DeltaQueue {
    /// A patch for less could hardly save the bytes of its request, and may cost a round trip.
    private static let targetBytesMin: Int = 256

    var current: PatchDownload?
    /// The chunks that these deltas will supply.
    private(set) var reserved: ChunkSet = ChunkSet()
    private var pending: ArraySlice<Delta>
    private var ended: [Delta] = []

    init(_ deltas: [Delta] = []) {
        pending = deltas[...]
        for chunk in deltas.flatMap(\.chunks) { reserved.insert(chunk) }
    }

    /// Unless a delta is under way, starts the one that continues the manifest, if there is one.
    mutating func advance(manifestOffset offset: Int, bytesLeft: Int) {
        guard current == nil, bytesLeft >= Self.targetBytesMin else { return }
        pending = pending.drop { $0.subject != .manifest(offset: offset) }
        guard let delta = pending.popFirst() else { return }
        current = PatchDownload(delta, bytesMax: min(bytesLeft, Delta.targetBytesMax))
    }

    /// Ends the current delta if its wanted chunks are smaller than the rest of its patch. Unless
    /// one is then under way, starts the next, with only the wanted chunks as its target.
    mutating func advance(wanted: ChunkSet, of layout: Layout) {
        if let patch = current,
            layout.byteCount(of: patch.delta.chunks.filter(wanted.contains)) < patch.remainingBytes
        {
            endCurrent()
        }
        while current == nil, let planned = pending.popFirst() {
            for chunk in planned.chunks { reserved.remove(chunk) }
            let chunks: [Int] = planned.chunks.filter(wanted.contains)
            let byteCount: Int = layout.byteCount(of: chunks)
            guard byteCount >= Self.targetBytesMin, case .chunks(_, let base) = planned.subject
            else { continue }
            for chunk in chunks { reserved.insert(chunk) }
            let subject: Delta.Subject = .chunks(chunks.ranges, base: base)
            let delta = Delta(subject, of: planned.manifest, base: planned.base)
            current = PatchDownload(delta, bytesMax: byteCount)
        }
    }

    /// Whatever the delta has not supplied can then be requested as chunks.
    mutating func endCurrent() {
        guard let delta = current?.delta else { return }
        for chunk in delta.chunks { reserved.remove(chunk) }
        ended.append(delta)
        current = nil
    }

    /// Returns the deltas whose stored parts are no longer needed.
    mutating func takeEnded() -> [Delta] { exchange(&ended, with: []) }
}
