// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// The logs of one scope that count in its digest: all but the spent ones.
///
/// A log is *spent* when nothing lives in it and a seal lists it to its end. Servers that hold it
/// and servers that have forgotten it are in step. It counts again when one of its records lives
/// again, or when the seal is cut off. See the article `Lineages`.
package struct ComparedLogs: Sendable {
    /// The logs that count.
    package private(set) var trie: AuthorTrie
    private var spent: [Author: LogState] = [:]
    private var sealed = ScopeLives()

    /// Takes logs of which none is sealed yet.
    package init(_ states: [LogState] = []) { trie = AuthorTrie(states) }

    /// Notes what is known of a log now.
    package mutating func set(_ state: LogState) {
        if state.root == .zero, sealed.isSealed(state.author, through: state.frontier) {
            spent[state.author] = state
            trie.remove(state.author)
        } else {
            spent[state.author] = nil
            trie.set(state)
        }
    }

    /// Notes a seal. Its root is the hash of its header, so two seals of one name differ.
    package mutating func set(seal: CommitHeader) {
        trie.set(LogState(author: seal.author, frontier: 1, root: Blake2b.hash(seal.encoded)))
        list(seal.inherits, in: seal.author)
    }

    /// Takes a log or a seal away.
    package mutating func remove(_ author: Author) {
        spent[author] = nil
        trie.remove(author)
        if author.life.isSeal { list([], in: author) }
    }

    private mutating func list(_ lineage: [Inheritance], in seal: Author) {
        let before = sealed[node: seal.node].inherited(by: seal.life)
        sealed.add(seal, inherits: lineage)
        for entry in before + lineage {
            let author = Author(node: seal.node, life: entry.life)
            if let state = spent[author] ?? trie.state(of: author) { set(state) }
        }
    }

    /// How many places of a scope are known: the same whether spent logs are held or forgotten.
    ///
    /// - Parameter ends: the last place of each log that is held.
    /// - Returns: at most `UInt64.max`, whatever peers have signed.
    package static func knownCount(ends: [Dot], seals: [CommitHeader]) -> UInt64 {
        let all = ends.filter { !$0.author.life.isSeal } + seals.flatMap(\.inheritedEnds)
        let furthest = Dictionary(all.map { ($0.author, $0.sequence) }, uniquingKeysWith: max)
        return UInt64(clamping: furthest.values.reduce(UInt128(0)) { $0 + UInt128($1) })
    }
}
