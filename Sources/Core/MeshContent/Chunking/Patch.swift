// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// A binary delta: literal bytes that alternate with ranges copied from a base. With it, an edit
/// inside a chunk transfers only the changed bytes.
///
/// As in rsync (Tridgell and Mackerras, 1996), a rolling hash finds blocks of the base in the new
/// data. Each match is then extended in both directions. The receiver verifies the result against
/// the chunks' hashes, and a collision of rolling hashes only makes the patch larger.
package struct Patch: Hashable, Sendable {
    /// Appends literal bytes, and then a range of the base. Either may be empty.
    package struct Step: Hashable, Sendable {
        package var literal: [UInt8]
        package var copied: Range<Int>
    }

    private static let blockSize = 64
    private static let stepsMax = 16_384

    package let steps: [Step]

    package var newByteCount: Int { steps.reduce(0) { $0 + $1.literal.count } }

    package init(from base: [UInt8], to new: [UInt8]) {
        var startByHash: [UInt64: Int] = [:]
        for start in stride(from: 0, through: base.count - Self.blockSize, by: Self.blockSize) {
            let hash = RollingHash(base, start: start, count: Self.blockSize).value
            if startByHash[hash] == nil { startByHash[hash] = start }
        }
        var steps: [Step] = []
        var covered = 0  // `steps` produces `new[..<covered]`.
        var cursor = 0
        var rolling =
            new.count >= Self.blockSize ? RollingHash(new, start: 0, count: Self.blockSize) : nil
        // Copy the common prefix, even if it is shorter than a block.
        let prefixLength = zip(base, new).prefix { $0 == $1 }.count
        if prefixLength > 0 {
            steps.append(Step(literal: [], copied: 0..<prefixLength))
            covered = prefixLength
        }
        while var hash = rolling, cursor + Self.blockSize <= new.count {
            if cursor >= covered, let start = startByHash[hash.value],
                base[start..<(start + Self.blockSize)] == new[cursor..<(cursor + Self.blockSize)]
            {
                let match = Self.extendMatch(base, start, new: new, at: cursor, from: covered)
                steps.append(
                    Step(literal: Array(new[covered..<match.newStart]), copied: match.inBase))
                covered = match.newStart + match.inBase.count
            }
            let next = max(cursor + 1, covered)
            // Stop short of the step limit, to leave room for the final step below.
            guard next + Self.blockSize <= new.count, steps.count < Self.stepsMax - 2 else { break }
            if next == cursor + 1 {
                hash.roll(out: new[cursor], in: new[cursor + Self.blockSize])
            } else {
                hash = RollingHash(new, start: next, count: Self.blockSize)
            }
            rolling = hash
            cursor = next
        }
        var suffixLength = 0
        while suffixLength < min(new.count - covered, base.count),
            base[base.count - 1 - suffixLength] == new[new.count - 1 - suffixLength]
        {
            suffixLength += 1
        }
        if covered < new.count {
            let literal = Array(new[covered..<(new.count - suffixLength)])
            steps.append(Step(literal: literal, copied: (base.count - suffixLength)..<base.count))
        }
        self.steps = steps
    }

    private static func extendMatch(
        _ base: [UInt8], _ start: Int, new: [UInt8], at cursor: Int, from covered: Int
    ) -> (newStart: Int, inBase: Range<Int>) {
        var (baseStart, newStart) = (start, cursor)
        while baseStart > 0, newStart > covered, base[baseStart - 1] == new[newStart - 1] {
            baseStart -= 1
            newStart -= 1
        }
        var (baseEnd, newEnd) = (start + blockSize, cursor + blockSize)
        while baseEnd < base.count, newEnd < new.count, base[baseEnd] == new[newEnd] {
            baseEnd += 1
            newEnd += 1
        }
        return (newStart, baseStart..<baseEnd)
    }

    /// Decodes a patch whose output has at most `limit` bytes.
    package init(from reader: inout WireReader, limit: Int) throws(WireError) {
        let count = try reader.count("steps", limit: Self.stepsMax)
        var steps: [Step] = []
        var total = 0
        for _ in 0..<count {
            let length = try reader.count("new", limit: limit)
            let literal = try reader.take(length)
            let start = try reader.count("start", limit: limit)
            let copiedCount = try reader.count("length", limit: limit)
            total += length + copiedCount
            guard total <= limit else { throw .tooLong("patch", total, limit: limit) }
            steps.append(Step(literal: literal, copied: start..<(start + copiedCount)))
        }
        self.steps = steps
    }

    package func encode(to writer: inout WireWriter) {
        writer.count(steps.count)
        for step in steps {
            writer.count(step.literal.count)
            writer.append(step.literal)
            writer.count(step.copied.lowerBound)
            writer.count(step.copied.count)
        }
    }

    /// Returns the patched bytes, or nil if the patch refers to bytes beyond the end of `base`.
    package func apply(to base: [UInt8]) -> [UInt8]? {
        var bytes: [UInt8] = []
        for step in steps {
            guard step.copied.upperBound <= base.count else { return nil }
            bytes += step.literal
            bytes += base[step.copied]
        }
        return bytes
    }
}

/// A hash of a sliding window, updated in constant time per byte (Rabin and Karp, 1987).
private struct RollingHash {
    private static let factor: UInt64 = 0x9e37_79b9_7f4a_7c15
    private(set) var value: UInt64 = 0
    private var oldestByteWeight: UInt64 = 1

    init(_ bytes: [UInt8], start: Int, count: Int) {
        for index in start..<(start + count) {
            value = value &* Self.factor &+ UInt64(bytes[index]) &+ 1
            if index > start { oldestByteWeight = oldestByteWeight &* Self.factor }
        }
    }

    mutating func roll(out: UInt8, in next: UInt8) {
        value =
            (value &- (UInt64(out) &+ 1) &* oldestByteWeight) &* Self.factor &+ UInt64(next) &+ 1
    }
}
