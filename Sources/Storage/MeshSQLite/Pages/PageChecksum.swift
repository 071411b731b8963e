// SPDX-License-Identifier: Apache-2.0

/// The checksum at the end of each database page, over its content and its page number.
///
/// The checksum detects corruption and misdirected I/O, but not tampering. It has two stages:
/// 1. Four independent accumulators (*lanes*) each mix every fourth 64-bit word of the page.
/// 2. A final pass starts from lane 0, and mixes in lanes 1 to 3 and then the leftover words.
///
/// The CPU runs the lanes in parallel, so a page costs a fraction of a microsecond.
enum PageChecksum {
    /// All our databases have this page size.
    static let pageByteCount = 4096
    /// The size of the checksum, which SQLite reserves at the end of each page.
    static let byteCount = 8
    static let offset = pageByteCount - byteCount

    private static let seeds: (UInt64, UInt64, UInt64) = (
        0x9e37_79b9_7f4a_7c15, 0xd6e8_feb8_6659_fd93, 0xe703_7ed1_a0b4_28db
    )

    /// Computes a page's checksum. Pages are numbered from 1.
    static func of(_ page: UnsafeRawBufferPointer, number: Int64) -> UInt64 {
        precondition(page.count == pageByteCount, "a checksum covers a whole page")
        func word(_ position: Int) -> UInt64 {
            UInt64(littleEndian: page.loadUnaligned(fromByteOffset: position, as: UInt64.self))
        }
        var (first, second, third) = seeds
        var fourth = UInt64(bitPattern: number)
        var position = 0
        while position + 32 <= offset {
            first = mixed(first, word(position))
            second = mixed(second, word(position + 8))
            third = mixed(third, word(position + 16))
            fourth = mixed(fourth, word(position + 24))
            position += 32
        }
        var checksum = mixed(mixed(mixed(first, second), third), fourth)
        while position < offset {
            checksum = mixed(checksum, word(position))
            position += 8
        }
        return checksum
    }

    static func stored(in page: UnsafeRawBufferPointer) -> UInt64 {
        UInt64(littleEndian: page.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
    }

    /// Also accepts the interim checksum that a page has while `PageGap` zeroes its unused space.
    static func matches(_ page: [UInt8], number: Int) -> Bool {
        page.withUnsafeBytes { stored(in: $0) == of($0, number: Int64(number)) }
            || PageGap.isBeingCleared(page, number: number)
    }

    /// Corrects a single flipped bit; nil if the page has other corruption.
    ///
    /// Every step of the checksum can be reversed. For each word, this assumes that all other words
    /// are right, and computes the value that would produce the stored checksum. The page is
    /// corrected only if exactly one word differs from its computed value by a single bit.
    static func corrected(_ page: [UInt8], number: Int) -> [UInt8]? {
        let words = page.withUnsafeBytes { raw in
            (0..<pageByteCount / 8).map {
                UInt64(littleEndian: raw.loadUnaligned(fromByteOffset: $0 * 8, as: UInt64.self))
            }
        }
        let (laneWordCount, checksumIndex) = (offset / 32 * 4, offset / 8)
        // Compute the checksum as `of` does, but keep the inputs of both stages.
        let starts = [seeds.0, seeds.1, seeds.2, UInt64(number)]
        let lanes = (0..<4).map { stride(from: $0, to: laneWordCount, by: 4).map { words[$0] } }
        let ends = zip(starts, lanes).map { $1.reduce($0, mixed) }
        let leftoverWords: ArraySlice<UInt64> = words[laneWordCount..<checksumIndex]
        let finalInputs = Array(ends[1...] + leftoverWords)
        let finalErrors = errors(in: finalInputs, from: ends[0], to: words[checksumIndex])
        // `flips[i]` has the bits of word i to flip so that the checksum matches.
        var flips = [UInt64](repeating: 0, count: laneWordCount)
        flips += finalErrors.suffix(leftoverWords.count)
        flips.append(finalInputs.reduce(ends[0], mixed) ^ words[checksumIndex])
        for lane in 0..<4 {
            // Find the result that this lane would need. The final pass begins by XORing lanes 0
            // and 1, so `finalErrors[0]` applies to both lanes.
            let end = ends[lane] ^ finalErrors[max(0, lane - 1)]
            for (step, error) in errors(in: lanes[lane], from: starts[lane], to: end).enumerated() {
                flips[step * 4 + lane] = error
            }
        }
        let candidates = flips.indices.filter { flips[$0].nonzeroBitCount == 1 }
        guard candidates.count == 1, let word = candidates.first else { return nil }
        var page = page
        let bit = flips[word].trailingZeroBitCount
        page[word * 8 + bit / 8] ^= 1 << (bit % 8)
        return page
    }

    /// For each word, the bits to flip so that mixing all words leads from `start` to `end`.
    private static func errors(in words: [UInt64], from start: UInt64, to end: UInt64) -> [UInt64] {
        let inverseMultiplier: UInt64 = 0x939c_72e4_af1e_62cf
        // A word's error is the XOR of the state before it, computed forwards and backwards.
        var (errors, forward, backward) = (words, start, end)
        for index in words.indices {
            errors[index] = forward
            forward = mixed(forward, words[index])
        }
        for index in words.indices.reversed() {
            backward = ((backward ^ backward >> 32) &* inverseMultiplier) ^ words[index]
            errors[index] ^= backward
        }
        return errors
    }

    /// This step is invertible, so pages that differ in one word never have the same checksum.
    private static func mixed(_ state: UInt64, _ word: UInt64) -> UInt64 {
        let product = (state ^ word) &* 0xa076_1d64_78bd_642f
        return product ^ product >> 32
    }
}
