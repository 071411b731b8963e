// SPDX-License-Identifier: Apache-2.0

/// The deltas that a release's download has yet to try. It fetches one at a time, which limits its
/// memory, and tries each only once.
struct DeltaQueue {
    var current: PatchDownload?
    /// The chunks that these deltas will supply.
    private(set) var reserved: Set<Int>
    private var pending: ArraySlice<Delta>

    init(_ deltas: [Delta] = []) {
        pending = deltas[...]
        reserved = Set(deltas.flatMap(\.chunks))
    }

    /// Unless a delta is under way, starts the next one of whose target any bytes are needed.
    mutating func advance(neededBytes: (Delta) -> Int) {
        while current == nil, let delta = pending.popFirst() {
            let needed: Int = neededBytes(delta)
            current = PatchDownload(delta, bytesMax: needed)
            if needed == 0 { endCurrent() }
        }
    }

    /// Whatever the delta has not supplied can then be requested as chunks.
    mutating func endCurrent() {
        reserved.subtract(current?.delta.chunks ?? [])
        current = nil
    }
}
