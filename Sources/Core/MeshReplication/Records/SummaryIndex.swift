// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// A reverse index from one old log to the lineage summaries that mention it.
///
/// A summary is a signed list of a node's old logs and their last sequence numbers, which lets
/// those logs be deleted (see `NodeGenerations`). For example, if summary S is `[A: 12, B: 7]`, the
/// index for log B has the position `(S, 1)`, and its `highestEnd` is 7.
///
/// Nearly every log is in one summary, so that position is inline. A hostile node may sign many.
struct SummaryIndex: Hashable, Sendable {
    struct Position: Hashable {
        /// The summary's ID. These IDs are a reserved range of writer generation numbers.
        let summary: WriterGeneration
        let index: Int
    }

    /// The position in the lowest-numbered summary, so that equality ignores insertion order.
    private var first: Position?
    /// The log's index in each of the other summaries.
    private var others: [WriterGeneration: Int] = [:]
    /// The highest sequence number that any summary lists for the log.
    private(set) var highestEnd: UInt64 = 0

    var isEmpty: Bool { first == nil }
    var soleSummary: WriterGeneration? { others.isEmpty ? first?.summary : nil }

    var positions: [Position] {
        (first.map { [$0] } ?? []) + others.map { Position(summary: $0, index: $1) }
    }

    func contains(where predicate: (_ summary: WriterGeneration, _ index: Int) -> Bool) -> Bool {
        first.map { predicate($0.summary, $0.index) } == true
            || others.contains { predicate($0, $1) }
    }

    /// Adds a summary that lists the log up to `listedEnd`. It must not have been added before.
    mutating func add(summary: WriterGeneration, index: Int, listedEnd: UInt64) {
        highestEnd = max(highestEnd, listedEnd)
        if let first, first.summary < summary { return others[summary] = index }
        if let first { others[first.summary] = first.index }
        first = Position(summary: summary, index: index)
    }

    /// Removes a summary, and recomputes `highestEnd` if no other summary reaches it.
    ///
    /// - Parameter listedEnd: Looks up the sequence number at a position in a remaining summary.
    mutating func remove(
        summary: WriterGeneration, listedEnd: (_ summary: WriterGeneration, _ index: Int) -> UInt64
    ) {
        if first?.summary == summary {
            first = others.min { $0.key < $1.key }.map { Position(summary: $0, index: $1) }
            if let first { others[first.summary] = nil }
        } else {
            others[summary] = nil
        }
        let highestEnd = highestEnd
        guard !contains(where: { listedEnd($0, $1) == highestEnd }) else { return }
        self.highestEnd = positions.map { listedEnd($0.summary, $0.index) }.max() ?? 0
    }
}
