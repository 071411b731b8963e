// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// A set of dots (author and sequence number) of one scope, stored as ranges for each log.
package struct DotSet: Hashable, Sendable {
    /// No log has an empty set.
    package private(set) var logs: [Author: SequenceSet]

    package init(_ logs: [Author: SequenceSet] = [:]) {
        self.logs = logs.filter { !$0.value.ranges.isEmpty }
    }

    /// Creates the set of every sequence number up to the end of each log.
    package init(through ends: [Author: UInt64]) {
        logs = ends.filter { $0.value > 0 }.mapValues { SequenceSet([1...$0]) }
    }

    package var isEmpty: Bool { logs.isEmpty }

    /// The last member of each log, in order.
    package var ends: [Dot] { logs.map { Dot(author: $0.key, sequence: $0.value.last) }.sorted() }

    package func contains(_ dot: Dot) -> Bool { logs[dot.author]?.contains(dot.sequence) ?? false }

    /// The caller must add the members of each log in ascending order.
    package mutating func append(_ dot: Dot) {
        logs[dot.author, default: SequenceSet()].append(dot.sequence...dot.sequence)
    }

    package func union(_ other: DotSet) -> DotSet {
        other.isEmpty ? self : DotSet(logs.merging(other.logs) { $0.union($1) })
    }

    package func subtracting(_ other: DotSet) -> DotSet {
        var rest: [Author: SequenceSet] = [:]
        for (author, set) in logs where other.logs[author] != set {
            rest[author] = other.logs[author].map(set.subtracting) ?? set
        }
        return DotSet(rest)
    }

    package func intersection(_ other: DotSet) -> DotSet { subtracting(subtracting(other)) }

    /// The first ranges, in the order of the encoding.
    package func prefix(rangeCount: Int) -> DotSet {
        var (part, capacity): ([Author: SequenceSet], Int) = ([:], rangeCount)
        for (author, set) in logs.sorted(by: { $0.key < $1.key }) where capacity > 0 {
            part[author] = SequenceSet(Array(set.ranges.prefix(capacity)))
            capacity -= set.ranges.count
        }
        return DotSet(part)
    }

    package func encode(to writer: inout WireWriter) {
        writer.count(logs.count)
        for (author, set) in logs.sorted(by: { $0.key < $1.key }) {
            writer.author(author)
            set.encode(to: &writer)
        }
    }

    package init(from reader: inout WireReader) throws(WireError) {
        logs = [:]
        var previous: Author?
        for _ in 0..<(try reader.count("logs", limit: reader.left)) {
            let author: Author = try reader.author()
            if let previous, previous >= author { throw .unordered("logs") }
            let set = try SequenceSet(from: &reader, rangesMax: reader.left)
            guard !set.ranges.isEmpty else { throw .invalid("empty log") }
            (logs[author], previous) = (set, author)
        }
    }
}
