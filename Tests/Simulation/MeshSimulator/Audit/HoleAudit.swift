// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Checks that a healed mesh closes every hole that corruption has left in a log, if some intact
/// server has passed that position.
struct HoleAudit {
    private static let roundsMax: Int = 6

    let scheduler: Scheduler
    let log: RunLog
    let fleet: Fleet

    /// - Throws: `RunFailure` if such a hole outlasts several anti-entropy rounds.
    func wait() throws {
        let deadline: Instant = scheduler.now.advanced(by: Convergence.round * Self.roundsMax)
        while log.failure == nil, let hole = fleet.members.compactMap(closableHole).first {
            guard scheduler.now < deadline else { throw RunFailure(reason: hole) }
            scheduler.run(until: scheduler.now.advanced(by: .seconds(1)), while: log.mayContinue)
        }
    }

    /// Whether a server has a hole in one of these scopes that no peer can close.
    func hasPermanentHole(in scopes: [Scope], at node: SimulatedNode) -> Bool {
        holes(at: node).contains { hole in
            scopes.contains(hole.name.scope)
                && peer(of: node, past: hole.position, in: hole.name) == nil
        }
    }

    private func peer(of node: SimulatedNode, past position: UInt64, in name: LogName)
        -> SimulatedNode?
    {
        if awaitsServerWithOwnHole(node, in: name) { return nil }
        return fleet.members.first { $0 !== node && intactFrontier(of: name, at: $0) >= position }
    }

    /// The author's neighbours take only its word, and the centre only that of a linked server of
    /// its site. A server that may have lost a write of its own in that scope cannot give it.
    private func awaitsServerWithOwnHole(_ node: SimulatedNode, in name: LogName) -> Bool {
        guard let author = fleet.members.first(where: { $0.id == name.author.node }),
            node.site == author.site || node.site == "centre"
        else { return false }
        let linked: [NodeID] = (node.engine?.peers ?? []).map(\.certificate)
            .filter { $0.ticket.site == author.site }.map(\.node)
        let witnesses: [NodeID] = node.site == author.site ? [author.id] : linked
        return !witnesses.isEmpty
            && witnesses.allSatisfy { id in
                // A clone may be the one that is linked.
                fleet.nodes.filter { $0.id == id && $0 !== node }.flatMap(holes).contains {
                    $0.name.scope == name.scope && $0.name.author.node == id
                }
            }
    }

    private func closableHole(at node: SimulatedNode) -> String? {
        // A peer also passes a write that its author lost before sending it, which stays a hole.
        for (name, position) in holes(at: node) where name.author.node != node.id {
            guard let source = peer(of: node, past: position, in: name) else { continue }
            return "\(node.name) keeps a hole at \(position) of \(name.author) in \(name.scope), "
                + "which \(source.name) has passed"
        }
        return nil
    }

    /// The first hole of each log.
    private func holes(at node: SimulatedNode) -> [(name: LogName, position: UInt64)] {
        var holes: [(name: LogName, position: UInt64)] = []
        _ = node.readStore(reportingTo: log) { store -> Void? in
            try store.reader.read { snapshot -> Void in
                for scope in try snapshot.scopes() {
                    guard try snapshot.lostRecordCount(in: scope) > 0 else { continue }
                    var authors = Set<Author>(try snapshot.summarisedLogs(in: scope).keys)
                    for entry in try snapshot.heads(in: scope, limit: .max) {
                        authors.insert(entry.log.author)
                    }
                    for author in authors.sorted() {
                        let name = LogName(scope: scope, author: author)
                        guard let first = try snapshot.head(of: name).firstCorrupt else { continue }
                        holes.append((name, first))
                    }
                }
            }
        }
        return holes
    }

    /// Returns 0 if the server has a hole in the log's scope.
    private func intactFrontier(of name: LogName, at node: SimulatedNode) -> UInt64 {
        let frontier: UInt64? = node.readStore(reportingTo: log) { store -> UInt64? in
            try store.reader.read { snapshot -> UInt64 in
                guard try snapshot.lostRecordCount(in: name.scope) == 0 else { return 0 }
                let summarised: UInt64? = try snapshot.summarisedLogs(in: name.scope)[name.author]
                return max(try snapshot.head(of: name).frontier, summarised ?? 0)
            }
        }
        return frontier ?? 0
    }
}
