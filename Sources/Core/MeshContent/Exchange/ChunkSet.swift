// SPDX-License-Identifier: Apache-2.0

/// A bit set of the indices of a release's chunks.
struct ChunkSet: Sendable {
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
}
