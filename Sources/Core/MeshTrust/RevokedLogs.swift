// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// An index of all known revocations: who is revoked, and how much of each log remains valid.
///
/// A revocation gives each log a *cutoff*, its last valid sequence number. A stolen key could sign
/// other commits below the cutoff, so the revocation also refers to an *inventory*: one or more
/// lists of the hashes of the genuine commits.
package struct RevokedLogs: Sendable {
    /// The hash of an inventory list.
    package typealias ListID = [UInt8]

    private var entries = ShardedDictionary<NodeID, [Entry]>()
    private var nodesByPrefix = ShardedDictionary<UInt64, [NodeID]>()
    private var ticketSerials = ShardedDictionary<[UInt8], Void>()
    private var logsByListID = ShardedDictionary<ListID, (scope: Scope, author: Author)>()

    /// One revocation. A log in `coveredLogs` without a cutoff is entirely void.
    private struct Entry: Hashable {
        let coveredLogs: Revocation.Span
        let cutoffs: [Revocation.Log: LogCutoff]
    }

    private struct LogCutoff: Hashable {
        let through: UInt64
        let listIDs: [ListID]
    }

    package init() {}

    /// Adds a revocation. If several revocations cover a log, the lowest cutoff wins. An untrusted
    /// revocation revokes nothing, but `log(ofList:)` still finds its inventory lists.
    package mutating func add(_ revocation: Revocation) {
        for cutoff in revocation.cutoffs {
            let author = Author(node: revocation.node, generation: cutoff.generation)
            for listID in cutoff.lists {
                logsByListID.set((cutoff.scope, author), for: listID)
            }
        }
        guard revocation.isTrusted else { return }
        for serial in revocation.serials { ticketSerials.set((), for: serial) }
        var cutoffs: [Revocation.Log: LogCutoff] = [:]
        for cutoff in revocation.cutoffs {
            cutoffs[cutoff.log] = LogCutoff(through: cutoff.through, listIDs: cutoff.lists)
        }
        let entry = Entry(coveredLogs: revocation.span, cutoffs: cutoffs)
        if entries[revocation.node]?.contains(entry) == true { return }
        set((entries[revocation.node] ?? []) + [entry], for: revocation.node)
    }

    /// Voids all logs of a node whose enrol key has been retired.
    package mutating func retire(_ node: NodeID) {
        set([Entry(coveredLogs: .all, cutoffs: [:])], for: node)
    }

    private mutating func set(_ all: [Entry], for node: NodeID) {
        if entries[node] == nil {
            let prefix: UInt64 = node.array.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
            nodesByPrefix.set(nodes(withPrefix: prefix) + [node], for: prefix)
        }
        entries.set(all, for: node)
    }

    package var isEmpty: Bool { entries.count == 0 }

    /// The revoked nodes whose first eight bytes are this big-endian number.
    package func nodes(withPrefix prefix: UInt64) -> [NodeID] { nodesByPrefix[prefix] ?? [] }

    package func contains(_ node: NodeID) -> Bool { entries[node] != nil }

    /// Whether an enrolment ticket is revoked. If so, every node that used the ticket is revoked.
    package func contains(_ ticket: Ticket) -> Bool { ticketSerials[ticket.serial] != nil }

    /// The last valid sequence number of a log, or 0 if all of it is void. It is nil if no known
    /// revocation covers the log.
    package func end(of author: Author, in scope: Scope) -> UInt64? {
        let log = Revocation.Log(scope: scope, generation: author.generation)
        return entries[author.node]?.filter { $0.coveredLogs.contains(log) }
            .map { $0.cutoffs[log]?.through ?? 0 }.min()
    }

    /// The IDs of a log's inventory lists, in one array for each revocation.
    package func lists(of author: Author, in scope: Scope) -> [[ListID]] {
        let log = Revocation.Log(scope: scope, generation: author.generation)
        return (entries[author.node] ?? []).compactMap { $0.cutoffs[log]?.listIDs }
            .filter { !$0.isEmpty }
    }

    /// The log that an inventory list describes; nil if no revocation refers to it.
    package func log(ofList listID: ListID) -> (scope: Scope, author: Author)? {
        logsByListID[listID]
    }
}
