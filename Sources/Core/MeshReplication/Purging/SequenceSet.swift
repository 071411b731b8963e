// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// A set of sequence numbers of one log, stored as ranges.
package struct SequenceSet: Hashable, Sendable {
    /// Ascending, and neither overlapping nor adjacent.
    package private(set) var ranges: [ClosedRange<UInt64>] = []

    /// The union of ranges within `1...Dot.sequenceMax`.
    package init(_ ranges: [ClosedRange<UInt64>] = []) {
        for range in ranges.sorted(by: { $0.lowerBound < $1.lowerBound }) { append(range) }
    }

    /// The highest member, or 0.
    package var last: UInt64 { ranges.last?.upperBound ?? 0 }

    package func contains(_ sequence: UInt64) -> Bool {
        let index = ranges.partitionPoint { $0.upperBound >= sequence }
        return index < ranges.count && ranges[index].lowerBound <= sequence
    }

    /// Adds a range that starts no earlier than the last one.
    package mutating func append(_ range: ClosedRange<UInt64>) {
        guard let previous = ranges.last, range.lowerBound <= previous.upperBound + 1 else {
            return ranges.append(range)
        }
        ranges[ranges.count - 1] = previous.lowerBound...max(last, range.upperBound)
    }

    package func union(_ other: SequenceSet) -> SequenceSet {
        other.ranges.isEmpty || other == self ? self : SequenceSet(ranges + other.ranges)
    }

    package func subtracting(_ other: SequenceSet) -> SequenceSet {
        var result = SequenceSet()
        var holes: ArraySlice<ClosedRange<UInt64>> = other.ranges[...]
        for range in ranges {
            var next: UInt64 = range.lowerBound
            holes = holes.drop { $0.upperBound < range.lowerBound }
            for hole in holes.prefix(while: { $0.lowerBound <= range.upperBound }) {
                if hole.lowerBound > next { result.append(next...(hole.lowerBound - 1)) }
                next = hole.upperBound + 1
            }
            if next <= range.upperBound { result.append(next...range.upperBound) }
        }
        return result
    }

    package func prefix(through end: UInt64) -> SequenceSet {
        if last <= end { return self }
        return SequenceSet(ranges.filter { $0.lowerBound <= end }.map { $0.clamped(to: 0...end) })
    }

    /// Writes each range as a gap and a span. Ranges never touch, so a gap counts from `end + 2`.
    func encode(to writer: inout WireWriter) {
        writer.count(ranges.count)
        var next: UInt64 = 1
        for range in ranges {
            writer.varint(range.lowerBound - next)
            writer.varint(range.upperBound - range.lowerBound)
            next = range.upperBound + 2
        }
    }

    init(from reader: inout WireReader, rangesMax: Int = Record.bodyBytesMax) throws(WireError) {
        var next: UInt64 = 1
        for _ in 0..<(try reader.count("ranges", limit: rangesMax)) {
            let (gap, span) = (try reader.varint(), try reader.varint())
            guard UInt128(next) + UInt128(gap) + UInt128(span) <= UInt128(Dot.sequenceMax) else {
                throw .invalid("range")
            }
            ranges.append((next + gap)...(next + gap + span))
            next = last + 2
        }
    }
}
