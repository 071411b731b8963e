// SPDX-License-Identifier: Apache-2.0

/// A bit set of the indices of a release's chunks.
struct ChunkSet: Equatable, Sendable {
    private var words: [UInt64] = []

    func contains(_ index: Int) -> Bool {
        let word = index >> 6
        return word < words.count && words[word] >> UInt64(index & 63) & 1 == 1
    }

    /// The set grows to fit, so the caller must check `range` against a manifest's limits.
    mutating func insert(_ range: Range<Int>) {
        let wordCount = (range.upperBound + 63) >> 6
        if words.count < wordCount {
            words += [UInt64](repeating: 0, count: wordCount - words.count)
        }
        var index = range.lowerBound
        while index < range.upperBound {
            if index & 63 == 0, index + 64 <= range.upperBound {
                words[index >> 6] = .max
                index += 64
            } else {
                words[index >> 6] |= 1 << UInt64(index & 63)
                index += 1
            }
        }
    }

    mutating func insert(_ index: Int) { insert(index..<(index + 1)) }

    mutating func remove(_ index: Int) {
        if words.indices.contains(index >> 6) { words[index >> 6] &= ~(1 << UInt64(index & 63)) }
    }

    mutating func subtract(_ other: ChunkSet) {
        for word in 0..<min(words.count, other.words.count) { words[word] &= ~other.words[word] }
    }

    mutating func formIntersection(_ other: ChunkSet) {
        words.removeLast(max(0, words.count - other.words.count))
        for word in words.indices { words[word] &= other.words[word] }
    }

    /// Returns the lowest members from `start` on, in order.
    func members(from start: Int = 0, limit: Int = .max) -> [Int] {
        var members: [Int] = []
        for word in words.indices.dropFirst(start >> 6) {
            var bits: UInt64 = words[word]
            while bits != 0 {
                guard members.count < limit else { return members }
                let index: Int = word * 64 + bits.trailingZeroBitCount
                if index >= start { members.append(index) }
                bits &= bits - 1
            }
        }
        return members
    }
}
