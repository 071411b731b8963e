// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Indexes the summaries that list one writer generation. A summary is a commit that lists a node's
/// earlier logs and their ends, so that those logs can be deleted (see `NodeGenerations`).
///
/// Nearly every generation has one summary, which is stored inline. A hostile node may sign many.
struct SummaryListing: Hashable, Sendable {
    /// An entry in a summary's list. Each summary is identified by a generation number of its own.
    struct Position: Hashable {
        let summary: WriterGeneration
        let index: Int
    }

    /// The position in the lowest-numbered summary, so that equality ignores insertion order.
    private var first: Position?
    private var others: [WriterGeneration: Int] = [:]
    /// The highest sequence number that any summary lists for the generation.
    private(set) var end: UInt64 = 0

    var isEmpty: Bool { first == nil }

    var positions: [Position] {
        (first.map { [$0] } ?? []) + others.map { Position(summary: $0, index: $1) }
    }

    func contains(where predicate: (_ summary: WriterGeneration, _ index: Int) -> Bool) -> Bool {
        first.map { predicate($0.summary, $0.index) } == true
            || others.contains { predicate($0, $1) }
    }

    /// The summary must not have been added before.
    mutating func add(summary: WriterGeneration, index: Int, through: UInt64) {
        end = max(end, through)
        if let first, first.summary < summary { return others[summary] = index }
        if let first { others[first.summary] = first.index }
        first = Position(summary: summary, index: index)
    }

    /// - Parameter through: Returns the sequence number at an index of a remaining summary.
    mutating func remove(
        summary: WriterGeneration, through: (_ summary: WriterGeneration, _ index: Int) -> UInt64
    ) {
        if first?.summary == summary {
            first = others.min { $0.key < $1.key }.map { Position(summary: $0, index: $1) }
            if let first { others[first.summary] = nil }
        } else {
            others[summary] = nil
        }
        let end = end
        guard !contains(where: { through($0, $1) == end }) else { return }
        self.end = positions.map { through($0.summary, $0.index) }.max() ?? 0
    }
}
