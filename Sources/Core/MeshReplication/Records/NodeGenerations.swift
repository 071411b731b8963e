// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// One entry of a lineage: an earlier log of the same node, and how much of it the node still had.
package struct LineageEntry: Hashable, Sendable {
    package let generation: WriterGeneration
    /// The last known sequence number, at least 1.
    package let through: UInt64

    package init(generation: WriterGeneration, through: UInt64) {
        self.generation = generation
        self.through = through
    }
}

/// Orders one node's records causally across its writer generations, in one scope.
///
/// A node starts a new generation, with a new log, when it cannot verify that it still has its
/// latest writes. Sequence numbers order records only within a log. So each log's first commit
/// lists the earlier logs that it follows, which is its *lineage*. For example, if generation C
/// lists `[A: 12, B: 7]`, then all of C follows records 1 to 12 of A and 1 to 7 of B. If record 8
/// of B was lost with a disk and returns from a peer, it is concurrent with C. The list names every
/// ancestor, not only the parent, because a revocation may remove the parent's log.
///
/// Deleting an old log would lose its lineage. The node therefore signs a *summary*, which repeats
/// a whole chain such as `[A: 12, B: 7, C: 21]`. A summary is stored as a log with one empty
/// commit, under a reserved generation number (`isSummary`). See the article `Lineages`.
package struct NodeGenerations: Hashable, Sendable {
    /// The lineage in each generation's first commit, oldest generation first.
    private var lineages: [WriterGeneration: [LineageEntry]] = [:]
    /// For each generation that exactly one summary lists, that summary.
    private var soleSummaries: SoleSummaries = SoleSummaries()
    /// For each generation that several summaries list, those summaries.
    private var summaryIndexes: [WriterGeneration: SummaryIndex] = [:]
    private var forkStarts: [WriterGeneration: UInt64] = [:]

    package init() {}

    /// - Parameter forkStarts: For each forked generation, the first sequence number signed twice.
    package init(
        _ lineages: [WriterGeneration: [LineageEntry]], forkStarts: [WriterGeneration: UInt64] = [:]
    ) {
        for (generation, entries) in lineages { setLineage(entries, of: generation) }
        soleSummaries.compact()
        self.forkStarts = forkStarts
    }

    /// Sets or replaces the lineage of a generation or summary. An empty list removes it.
    package mutating func add(_ generation: WriterGeneration, inherits entries: [LineageEntry]) {
        setLineage(entries, of: generation)
        soleSummaries.compact()
    }

    private mutating func setLineage(_ entries: [LineageEntry], of generation: WriterGeneration) {
        if generation.isSummary {
            for entry in lineage(of: generation) {
                var listing: SummaryIndex = takeSummaryIndex(of: entry.generation)
                listing.remove(summary: generation) { summary, index in
                    lineages[summary]?[index].through ?? 0
                }
                store(listing, for: entry.generation)
            }
            for (index, entry) in entries.enumerated() {
                var listing: SummaryIndex = takeSummaryIndex(of: entry.generation)
                listing.add(summary: generation, index: index, listedEnd: entry.through)
                store(listing, for: entry.generation)
            }
        }
        lineages[generation] = entries.isEmpty ? nil : entries
    }

    /// Returns nil if no summary lists the generation.
    private func summaryIndex(of generation: WriterGeneration) -> SummaryIndex? {
        guard let summary = soleSummaries[generation] else { return summaryIndexes[generation] }
        let entries: [LineageEntry] = lineage(of: summary)
        guard let index = entries.firstIndex(where: { $0.generation == generation }) else {
            return nil
        }
        var listing = SummaryIndex()
        listing.add(summary: summary, index: index, listedEnd: entries[index].through)
        return listing
    }

    /// Removes the index from the dictionary, so that changing it does not copy it.
    private mutating func takeSummaryIndex(of generation: WriterGeneration) -> SummaryIndex {
        if let listing = summaryIndexes.removeValue(forKey: generation) { return listing }
        return summaryIndex(of: generation) ?? SummaryIndex()
    }

    private mutating func store(_ listing: SummaryIndex, for generation: WriterGeneration) {
        soleSummaries[generation] = listing.soleSummary
        if !listing.isEmpty, listing.soleSummary == nil { summaryIndexes[generation] = listing }
    }

    /// - Parameter forkStart: The first sequence number known to be signed twice, if any.
    package mutating func set(
        _ generation: WriterGeneration, inherits entries: [LineageEntry], forkStart: UInt64?
    ) {
        add(generation, inherits: entries)
        forkStarts[generation] = forkStart
    }

    func lineage(of generation: WriterGeneration) -> [LineageEntry] { lineages[generation] ?? [] }

    /// The highest sequence number that a summary lists for a generation; 0 if none lists it.
    package func summarisedEnd(of generation: WriterGeneration) -> UInt64 {
        summaryIndex(of: generation)?.highestEnd ?? 0
    }

    /// The earlier generations that a generation's first commit, or any summary, lists before it.
    func ancestors(of generation: WriterGeneration) -> [LineageEntry] {
        lineage(of: generation)
            + (summaryIndex(of: generation)?.positions ?? []).flatMap {
                lineage(of: $0.summary)[..<$0.index]
            }
    }

    /// Whether a summary gives a generation the same ancestors as its own first commit does.
    package func hasMatchingSummary(_ generation: WriterGeneration) -> Bool {
        summaryIndex(of: generation)?.contains { summary, index in
            lineage(of: summary)[..<index] == lineage(of: generation)[...]
        } ?? false
    }

    /// Whether the node has signed two different summaries under one generation number.
    package var hasForkedSummary: Bool { forkStarts.keys.contains(where: \.isSummary) }

    /// Whether a version vector that contains `later` covers `earlier`. Both are dots of this node.
    ///
    /// For a summarised generation only the summaries count, because some servers have deleted its
    /// first commit, and all servers must reach the same result.
    package func covers(_ later: Dot, _ earlier: Dot) -> Bool {
        let generation = later.author.generation
        if generation == earlier.author.generation { return earlier.sequence <= later.sequence }
        guard let summaryIndex = self.summaryIndex(of: generation) else {
            return lineage(of: generation).covers(earlier)
        }
        return summaryIndex.contains { summary, index in
            lineage(of: summary)[..<index].covers(earlier)
        }
    }

    /// Whether the writer of `later` had seen `earlier` as part of its own history.
    ///
    /// After a fork, the order of sequence numbers proves nothing: two machines may have written
    /// the two records without seeing each other.
    package func precedes(_ earlier: Dot, _ later: Dot) -> Bool {
        let generation = later.author.generation
        guard generation == earlier.author.generation else {
            return lineage(of: generation).covers(earlier)
        }
        return later == earlier
            || earlier.sequence < min(later.sequence, forkStarts[generation] ?? .max)
    }
}

extension Sequence<LineageEntry> {
    fileprivate func covers(_ dot: Dot) -> Bool {
        contains { $0.generation == dot.author.generation && dot.sequence <= $0.through }
    }
}

/// The `NodeGenerations` of the nodes in one scope. A node without an entry has empty lineages.
package struct ScopeGenerations: Hashable, Sendable {
    private var nodes: [NodeID: NodeGenerations] = [:]

    package init() {}

    package init(summaries: [CommitHeader]) {
        var lineages: [NodeID: [WriterGeneration: [LineageEntry]]] = [:]
        for summary in summaries {
            lineages[summary.author.node, default: [:]][summary.author.generation] =
                summary.inherits
        }
        nodes = lineages.mapValues { NodeGenerations($0) }
    }

    /// Whether a summary lists a log at least up to a sequence number.
    package func isSummarised(_ author: Author, through sequence: UInt64) -> Bool {
        (nodes[author.node]?.summarisedEnd(of: author.generation) ?? 0) >= max(sequence, 1)
    }

    /// The ends of the logs in a log's lineage. A version vector that names the log covers them.
    package func ancestors(of author: Author) -> [Dot] {
        self[node: author.node].ancestors(of: author.generation).map {
            Dot(author: Author(node: author.node, generation: $0.generation), sequence: $0.through)
        }
    }

    package subscript(node node: NodeID) -> NodeGenerations {
        get { nodes[node] ?? NodeGenerations() }
        set { nodes[node] = newValue }
    }

    package func covers(_ later: Dot, _ earlier: Dot) -> Bool {
        guard later.author.node == earlier.author.node else { return false }
        if later.author.generation == earlier.author.generation {
            return earlier.sequence <= later.sequence
        }
        return nodes[later.author.node]?.covers(later, earlier) ?? false
    }

    package func precedes(_ earlier: Dot, _ later: Dot) -> Bool {
        guard later.author.node == earlier.author.node else { return false }
        return (nodes[later.author.node] ?? NodeGenerations()).precedes(earlier, later)
    }
}
