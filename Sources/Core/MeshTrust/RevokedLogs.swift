// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// An index of all known revocations: who is revoked, and how much of each log remains valid.
package struct RevokedLogs: Sendable {
    private var words = ShardedDictionary<NodeID, [Words]>()
    private var nodesByPrefix = ShardedDictionary<UInt64, [NodeID]>()
    private var serials = ShardedDictionary<[UInt8], Void>()
    private var logsOfLists = ShardedDictionary<[UInt8], (scope: Scope, author: Author)>()

    /// The cutoffs of one revocation.
    private struct Words: Hashable {
        let span: Revocation.Span
        let ends: [Revocation.Log: End]
    }

    private struct End: Hashable {
        let through: UInt64
        let lists: [[UInt8]]
    }

    package init() {}

    /// Adds a revocation. If several cover a log, the lowest cutoff wins. An untrusted revocation
    /// has no effect, except that its `Inventory` lists become known.
    package mutating func add(_ revocation: Revocation) {
        for cut in revocation.cuts {
            let author = Author(node: revocation.node, life: cut.life)
            for name in cut.lists { logsOfLists.set((cut.scope, author), for: name) }
        }
        guard revocation.stands else { return }
        for serial in revocation.serials { serials.set((), for: serial) }
        var ends: [Revocation.Log: End] = [:]
        for cut in revocation.cuts { ends[cut.log] = End(through: cut.through, lists: cut.lists) }
        let said = Words(span: revocation.span, ends: ends)
        if words[revocation.node]?.contains(said) == true { return }
        set((words[revocation.node] ?? []) + [said], for: revocation.node)
    }

    /// Voids all logs of a node whose enrol key has been retired.
    package mutating func retire(_ node: NodeID) { set([Words(span: .all, ends: [:])], for: node) }

    private mutating func set(_ all: [Words], for node: NodeID) {
        if words[node] == nil {
            let prefix: UInt64 = node.array.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
            nodesByPrefix.set(nodes(withPrefix: prefix) + [node], for: prefix)
        }
        words.set(all, for: node)
    }

    /// Whether no node is revoked or retired.
    package var isEmpty: Bool { words.count == 0 }

    /// The revoked nodes whose first eight bytes are this big-endian number.
    package func nodes(withPrefix prefix: UInt64) -> [NodeID] { nodesByPrefix[prefix] ?? [] }

    package func contains(_ node: NodeID) -> Bool { words[node] != nil }

    /// Whether the ticket is revoked, and with it every node that enrolled with it.
    package func contains(_ ticket: Ticket) -> Bool { serials[ticket.serial] != nil }

    /// The last valid sequence number of a log, or 0 if all of it is void. It is nil if no known
    /// revocation covers the log.
    package func end(of author: Author, in scope: Scope) -> UInt64? {
        let log = Revocation.Log(scope: scope, life: author.life)
        return words[author.node]?.filter { $0.span.contains(log) }
            .map { $0.ends[log]?.through ?? 0 }.min()
    }

    /// The names of a log's `Inventory` lists, grouped by revocation.
    package func lists(of author: Author, in scope: Scope) -> [[[UInt8]]] {
        let log = Revocation.Log(scope: scope, life: author.life)
        return (words[author.node] ?? []).compactMap { $0.ends[log]?.lists }
            .filter { !$0.isEmpty }
    }

    /// The log that an `Inventory` list describes; nil if no revocation refers to the list.
    package func log(ofList name: [UInt8]) -> (scope: Scope, author: Author)? { logsOfLists[name] }
}
