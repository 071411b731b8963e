// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// What stands of the logs of revoked nodes, from all revocations that are known.
package struct RevokedLogs: Sendable {
    private var words = ShardedDictionary<NodeID, [Words]>()
    private var nodesByPrefix = ShardedDictionary<UInt64, [NodeID]>()
    private var serials = ShardedDictionary<[UInt8], Void>()
    private var logsOfLists = ShardedDictionary<[UInt8], (scope: Scope, author: Author)>()

    /// What one revocation says.
    private struct Words: Hashable {
        let span: Revocation.Span
        let ends: [Revocation.Log: End]
    }

    private struct End: Hashable {
        let through: UInt64
        let lists: [[UInt8]]
    }

    /// Nobody is revoked.
    package init() {}

    /// Adds a revocation; each log ends at the least of all cuts. One that does not stand cuts
    /// nothing, and its lists are named all the same.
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

    /// Takes out a node whose enrol key the mesh has retired: nothing that it wrote stands.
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

    /// Whether a node is no member any more.
    package func contains(_ node: NodeID) -> Bool { words[node] != nil }

    /// Whether nobody is a member by a ticket any more.
    package func contains(_ ticket: Ticket) -> Bool { serials[ticket.serial] != nil }

    /// The last sequence of a log that stands, 0 if nothing does; nil where its node is a member,
    /// or no document that is here speaks of the log.
    package func end(of author: Author, in scope: Scope) -> UInt64? {
        let log = Revocation.Log(scope: scope, life: author.life)
        return words[author.node]?.filter { $0.span.contains(log) }
            .map { $0.ends[log]?.through ?? 0 }.min()
    }

    /// The names of the lists of what stands of a log: those of each revocation together.
    package func lists(of author: Author, in scope: Scope) -> [[[UInt8]]] {
        let log = Revocation.Log(scope: scope, life: author.life)
        return (words[author.node] ?? []).compactMap { $0.ends[log]?.lists }
            .filter { !$0.isEmpty }
    }

    /// The log that a list is of; nil where no revocation names it.
    package func log(ofList name: [UInt8]) -> (scope: Scope, author: Author)? { logsOfLists[name] }
}
