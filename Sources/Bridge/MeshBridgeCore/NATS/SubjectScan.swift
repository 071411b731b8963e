// SPDX-License-Identifier: Apache-2.0

/// Visits each message of a subject once, with several requests in flight.
///
/// JetStream returns a subject's next message from a sequence number on, so each request depends on
/// the previous response. The scan therefore splits the stream into ranges as it finds messages.
package struct SubjectScan: Sendable {
    private static let inFlightMax = 32

    private var ranges: [Range<UInt64>]

    package init(through last: UInt64) { ranges = [1..<min(last, .max - 1) + 1] }

    /// Where the next requests start; empty once the scan is complete.
    package var starts: [UInt64] { ranges.map(\.lowerBound) }

    /// Takes the sequence number that each request found, and returns which of them to visit.
    package mutating func advance(found: [UInt64?]) -> [Bool] {
        var capacity = Self.inFlightMax - ranges.count
        return zip(exchange(&ranges, with: []), found).map { range, sequence in
            guard let sequence, range.contains(sequence) else { return false }
            let (start, end) = (sequence + 1, range.upperBound)
            let middle = capacity > 0 ? start + (end - start) / 2 : end
            capacity -= 1
            ranges += [start..<middle, middle..<end].filter { !$0.isEmpty }
            return true
        }
    }
}
