// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// Maintains the trie that anti-entropy compares for one scope, leaving out spent logs.
///
/// A node starts new logs at each reboot. From time to time it signs a *summary*, which lists a
/// chain of its earlier logs (a *lineage*) with the last sequence number of each. A log is *spent*
/// if it has no live records and a summary covers all of it. Servers may delete spent logs, and
/// must still agree with those that have not. A log is compared again if one of its records becomes
/// live again, or if a revocation removes the summary. See the article `Lineages`.
package struct ComparedLogs: Sendable {
    package private(set) var trie: AuthorTrie
    /// The logs without live records, whether they are spent or not.
    private var emptyLogs: [Author: LogState] = [:]
    /// What each node's summaries list. Every past reboot has an entry, and only a log that becomes
    /// empty is looked up, so an index would cost a start more than it saves.
    private var lineages: [NodeID: [WriterGeneration: [LineageEntry]]] = [:]

    /// This hashes the trie once, whereas `set` rehashes a path for each log.
    package init(_ states: [LogState] = [], summaries: [CommitHeader] = []) {
        trie = AuthorTrie()
        for state in states where Self.isEmpty(state) { emptyLogs[state.author] = state }
        var omitted: Set<Author> = Set(summaries.map(\.author))
        for summary in summaries { omitted.formUnion(addLineage(of: summary)) }
        let compared: [LogState] = states.filter { !omitted.contains($0.author) }
        trie = AuthorTrie(compared + summaries.map(Self.state(of:)))
    }

    package mutating func set(_ state: LogState) {
        emptyLogs[state.author] = Self.isEmpty(state) ? state : nil
        if Self.isEmpty(state), isSummarised(state) {
            trie.remove(state.author)
        } else {
            trie.set(state)
        }
    }

    /// Adds or replaces a summary.
    package mutating func set(summary: CommitHeader) {
        removeLineage(of: summary.author)
        trie.set(Self.state(of: summary))
        for author in addLineage(of: summary) { trie.remove(author) }
    }

    package mutating func remove(_ author: Author) {
        emptyLogs[author] = nil
        trie.remove(author)
        removeLineage(of: author)
    }

    /// A summary's root is its header's hash, so that forked summaries compare unequal.
    private static func state(of summary: CommitHeader) -> LogState {
        LogState(author: summary.author, frontier: 1, root: Blake2b.hash(summary.encoded))
    }

    private static func isEmpty(_ state: LogState) -> Bool {
        state.root == .zero && !state.author.generation.isSummary
    }

    private static func covers(_ entry: LineageEntry, _ state: LogState) -> Bool {
        entry.generation == state.author.generation && entry.through >= max(state.frontier, 1)
    }

    private func isSummarised(_ state: LogState) -> Bool {
        guard let summaries = lineages[state.author.node] else { return false }
        return summaries.values.contains { lineage in lineage.contains { Self.covers($0, state) } }
    }

    /// Returns the logs that are spent under this summary.
    private mutating func addLineage(of summary: CommitHeader) -> [Author] {
        let node: NodeID = summary.author.node
        lineages[node, default: [:]][summary.author.generation] = summary.inherits
        var spent: [Author] = []
        for entry in emptyLogs.isEmpty ? [] : summary.inherits {
            let author = Author(node: node, generation: entry.generation)
            if let state = emptyLogs[author], Self.covers(entry, state) { spent.append(author) }
        }
        return spent
    }

    private mutating func removeLineage(of summary: Author) {
        let lineage: [LineageEntry] =
            lineages[summary.node]?.removeValue(forKey: summary.generation) ?? []
        for entry in lineage {
            let author = Author(node: summary.node, generation: entry.generation)
            if let state = emptyLogs[author] { set(state) }
        }
    }

    /// Counts a scope's known sequence numbers. Deleting spent logs does not change the result.
    ///
    /// - Parameter ends: The author and last sequence number of each stored log.
    /// - Returns: The count, saturated at `UInt64.max` because peers control the operands.
    package static func knownCount(ends: [Dot], summaries: [CommitHeader]) -> UInt64 {
        // Summaries list every past reboot, so their entries are hashed without the node's ID.
        var furthest: [NodeID: [WriterGeneration: UInt64]] = [:]
        for (node, headers) in Dictionary(grouping: summaries, by: \.author.node) {
            let entries: [LineageEntry] = headers.flatMap(\.inherits)
            furthest[node] = Dictionary(
                entries.map { ($0.generation, $0.through) }, uniquingKeysWith: max)
        }
        for end in ends where !end.author.generation.isSummary {
            let listed: UInt64 = furthest[end.author.node]?[end.author.generation] ?? 0
            guard end.sequence > listed else { continue }
            furthest[end.author.node, default: [:]][end.author.generation] = end.sequence
        }
        var total: UInt128 = 0
        for logs in furthest.values { total += logs.values.reduce(UInt128(0)) { $0 + UInt128($1) } }
        return UInt64(clamping: total)
    }
}
