// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Keeps the most recently used patches within a limit on memory.
///
/// A patch that a peer is still downloading is never evicted, because each further part would then
/// cost a whole computation.
struct PatchCache {
    private struct Entry {
        /// Empty if a patch would save nothing.
        let patch: [UInt8]
        let cost: Int
        var usedAt: Instant
        /// The links that have requested a part, but not yet the last one.
        var readers: Set<UInt64> = []
    }

    /// Every entry is charged at least this much, which limits their number.
    private static let entryBytes: Int = 4 << 10
    /// After this long without a request, a patch's readers are presumed to have given up.
    private static let readerTimeout: Duration = .seconds(300)

    private var entries: [Delta: Entry] = [:]
    private var freeBytes: Int

    init(bytesMax: Int) { freeBytes = bytesMax }

    /// Returns nil if the delta is not cached.
    mutating func response(
        part: Int, of delta: Delta, to link: UInt64, now: Instant
    ) -> ContentMessage.Response? {
        guard var entry = entries.removeValue(forKey: delta) else { return nil }
        defer { entries[delta] = entry }
        let rest: ArraySlice<UInt8> = entry.patch.dropFirst(part * Delta.partBytes)
        entry.usedAt = now
        if rest.count > Delta.partBytes {
            entry.readers.insert(link)
        } else {
            entry.readers.remove(link)
        }
        if rest.isEmpty { return .lack }
        return .patch(Array(rest.prefix(Delta.partBytes)), total: entry.patch.count)
    }

    /// Adds a delta that is not cached. Returns false if the patches in use leave no space for it.
    mutating func insert(_ patch: [UInt8], for delta: Delta, now: Instant) -> Bool {
        var cost: Int = patch.count + Self.entryBytes
        if case .chunks(let target, let base) = delta.subject {
            cost += (target.count + base.count) * MemoryLayout<Range<Int>>.stride
        }
        while freeBytes < cost {
            let unused = entries.lazy.filter {
                $0.value.readers.isEmpty || now.since($0.value.usedAt) > Self.readerTimeout
            }
            guard let oldest = unused.min(by: { $0.value.usedAt < $1.value.usedAt }) else {
                return false
            }
            entries[oldest.key] = nil
            freeBytes += oldest.value.cost
        }
        entries[delta] = Entry(patch: patch, cost: cost, usedAt: now)
        freeBytes -= cost
        return true
    }

    mutating func removeAll() {
        for entry in entries.values { freeBytes += entry.cost }
        entries = [:]
    }

    mutating func removeReader(_ link: UInt64) {
        for index in entries.indices { entries.values[index].readers.remove(link) }
    }
}
