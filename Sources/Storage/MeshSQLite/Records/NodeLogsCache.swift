// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshRules
internal import MeshStore

/// Caches the heads of each node's logs in each scope. A node gains a log (a writer generation)
/// with every reboot, so a change invalidates only the log that it touches.
struct NodeLogsCache {
    private struct Entry {
        var nodeLogs: NodeLogs
        var stale: Set<WriterGeneration> = []
    }

    private var entries: [NodeLogsID: Entry] = [:]

    /// Returns nil unless the node's logs are cached and none of them is stale.
    func current(_ id: NodeLogsID) -> NodeLogs? {
        entries[id].flatMap { $0.stale.isEmpty ? $0.nodeLogs : nil }
    }

    /// The logs that have to be read again; nil if the node's logs are not cached.
    func staleGenerations(of id: NodeLogsID) -> Set<WriterGeneration>? { entries[id]?.stale }

    mutating func refresh(_ id: NodeLogsID, with heads: [WriterGeneration: LogHead?])
        -> NodeLogs?
    {
        entries[id]?.nodeLogs.replace(heads)
        entries[id]?.stale = []
        return entries[id]?.nodeLogs
    }

    mutating func store(_ nodeLogs: NodeLogs, as id: NodeLogsID) {
        entries[id] = Entry(nodeLogs: nodeLogs)
    }

    mutating func invalidate(_ log: LogName) {
        entries[Self.nodeLogsID(of: log)]?.stale.insert(log.author.generation)
    }

    mutating func advance(_ log: LogName, to head: LogHead) {
        let (id, generation) = (Self.nodeLogsID(of: log), log.author.generation)
        guard entries[id]?.nodeLogs.heads[generation] != nil else { return invalidate(log) }
        entries[id]?.nodeLogs.set(generation, head)
    }

    mutating func trim() {
        if entries.count > StoreLimits.cacheEntries { entries = [:] }
    }

    private static func nodeLogsID(of log: LogName) -> NodeLogsID {
        NodeLogsID(scope: log.scope, node: log.author.node)
    }
}
