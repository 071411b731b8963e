// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshOracle
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// A consumer of the paged feed that mirrors a site into a table, as `meshbridge` does.
///
/// It changes servers, disconnects in the middle of a backlog, keeps its progress only as text,
/// and drops every state whose id it has seen before.
struct Connector {
    private struct Row {
        var cells: [Oracle.Cell: [Oracle.WriteID]]
        var entry: Dot?
        /// Set for a state that had siblings: its key and its visible value.
        var conflict: (key: RecordKey, value: [UInt8]?)?
        /// How often the connector had changed servers when it received the row.
        var serverChanges = 0
    }

    private struct Connection {
        let node: Int
        let process: Int
        var feed: PagedFeed
    }

    private var connection: Connection?
    private var lastServer: Int?
    private var serverChanges = 0
    private var cursor: String?
    private var progress: [Scope: [String: String]] = [:]
    private var seen: Set<String> = []
    /// By key, or by id for entries of logs.
    private var table: [Scope: [String: Row]] = [:]
    /// The rows that have not been sent since a scope's reset.
    private var stale: [Scope: Set<String>] = [:]

    func isConnected(to node: SimulatedNode) -> Bool {
        connection.map { $0.node == node.index && $0.process == node.process } ?? false
    }

    mutating func connect(
        to node: SimulatedNode, _ store: Store, pageSize: Int, resets: Bool
    ) throws {
        var subscription = FeedSubscription()
        (subscription.cursor, subscription.wantsReset) = (cursor.flatMap(PagedCursor.init), resets)
        for (scope, entries) in progress {
            var restored = ScopeProgress(filterHash: 0)
            guard entries.allSatisfy({ restored.restore($0, $1) }) else {
                throw RunFailure(reason: "the feed refuses its own progress of \(scope)")
            }
            subscription.scopes[scope] = restored
        }
        if lastServer != node.index {
            (lastServer, serverChanges) = (node.index, serverChanges + 1)
        }
        let certificate = node.identity.certificate
        let filter = FeedSubscription.Filter(scopes: {
            !$0.isBuiltIn && certificate.allows(.read, $0)
        })
        connection = Connection(
            node: node.index, process: node.process,
            feed: try PagedFeed(store.reader, subscription, filter: filter, pageSize: pageSize))
    }

    /// Applies one page. Returns whether another one follows on this connection.
    mutating func readPage(at now: Duration, model: ClientModel) throws -> Bool {
        guard var open = connection.take() else { return false }
        let page: PagedFeed.Page
        do { page = try open.feed.nextPage(at: now) } catch is PagedFeed.Interruption {
            return false
        }
        for item in page.items { apply(item, model: model) }
        let (position, changes) = open.feed.drainProgress()
        (cursor, connection) = (position.text, open)
        for (scope, entries) in changes {
            for (name, value) in entries { progress[scope, default: [:]][name] = value }
        }
        return !page.isCaughtUp
    }

    private mutating func apply(_ item: FeedItem, model: ClientModel) {
        let (scope, isNew) = (item.scope, seen.insert(item.id).inserted)
        switch item.kind {
        case .change(_, let entry?, _, _) where entry.merge == .log:
            let cell = ClientModel.cell(scope, entry.record.key)
            table[scope, default: [:]][item.id] = Row(
                cells: [cell: [ClientModel.writeID(entry.record.body)]], entry: entry.dot)
        case .change(let key, _, let state, _) where isNew:
            table[scope, default: [:]][key.description] = Row(
                cells: model.visibleWrites(state, of: key, in: scope),
                conflict: state.versions.count > 1 ? (key, state.value?.record.body) : nil,
                serverChanges: serverChanges)
            stale[scope]?.remove(key.description)
        case .reset where isNew:
            stale[scope] = Set((table[scope] ?? [:]).filter { $0.value.entry == nil }.keys)
        case .complete where isNew:
            for key in stale.removeValue(forKey: scope) ?? [] { table[scope]?[key] = nil }
        case .removal, .erasure: break
        case .retraction(let last):
            table[scope] = table[scope]?.filter { _, row in
                row.entry.map { $0.author != last.author || $0.sequence <= last.sequence } ?? true
            }
        default: break
        }
    }

    /// The table as the oracle compares it with a server.
    ///
    /// Two documented differences are left out: entries that the mesh has lost with a disk, unless
    /// a revocation cut them off, and superseded siblings that an earlier server still showed.
    func cells(
        comparedWith shown: [Oracle.Cell: [Oracle.WriteID]], at store: Store
    ) throws -> [Oracle.Cell: [Oracle.WriteID]] {
        let revoked = try store.reader.read { try $0.fetch(ReadSet()).revokedLogs }
        var all: [Oracle.Cell: Set<Oracle.WriteID>] = [:]
        for (scope, rows) in table {
            for row in rows.values {
                var mayHaveMore = false
                if let dot = row.entry {
                    mayHaveMore = dot.sequence <= revoked.end(of: dot.author, in: scope) ?? .max
                } else if let (key, value) = row.conflict, row.serverChanges < serverChanges {
                    mayHaveMore = try store.reader.get(key, in: scope)?.value?.record.body == value
                }
                for (cell, values) in row.cells {
                    all[cell, default: []].formUnion(
                        values.filter { !mayHaveMore || shown[cell]?.contains($0) == true })
                }
            }
        }
        return all.mapValues(Array.init)
    }
}
