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
    private var spent: [Author: LogState] = [:]
    private var summarised = ScopeGenerations()

    /// Starts without summaries, so no log is spent.
    package init(_ states: [LogState] = []) { trie = AuthorTrie(states) }

    package mutating func set(_ state: LogState) {
        if state.root == .zero, summarised.isSummarised(state.author, through: state.frontier) {
            spent[state.author] = state
            trie.remove(state.author)
        } else {
            spent[state.author] = nil
            trie.set(state)
        }
    }

    /// Adds a summary. Its root is its header's hash, so that forked summaries compare unequal.
    package mutating func set(summary: CommitHeader) {
        trie.set(LogState(author: summary.author, frontier: 1, root: Blake2b.hash(summary.encoded)))
        setLineage(summary.inherits, in: summary.author)
    }

    package mutating func remove(_ author: Author) {
        spent[author] = nil
        trie.remove(author)
        if author.generation.isSummary { setLineage([], in: author) }
    }

    private mutating func setLineage(_ lineage: [LineageEntry], in summary: Author) {
        let before = summarised[node: summary.node].lineage(of: summary.generation)
        summarised.add(summary, inherits: lineage)
        for entry in before + lineage {
            let author = Author(node: summary.node, generation: entry.generation)
            if let state = spent[author] ?? trie.state(of: author) { set(state) }
        }
    }

    /// Counts a scope's known sequence numbers. Deleting spent logs does not change the result.
    ///
    /// - Parameter ends: The author and last sequence number of each stored log.
    /// - Returns: The count, saturated at `UInt64.max` because peers control the operands.
    package static func knownCount(ends: [Dot], summaries: [CommitHeader]) -> UInt64 {
        let all =
            ends.filter { !$0.author.generation.isSummary } + summaries.flatMap(\.inheritedEnds)
        let furthest = Dictionary(all.map { ($0.author, $0.sequence) }, uniquingKeysWith: max)
        return UInt64(clamping: furthest.values.reduce(UInt128(0)) { $0 + UInt128($1) })
    }
}
