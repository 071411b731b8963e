// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshOracle
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// A consumer of the paged feed that archives log entries and mirrors registers.
///
/// Between connections it keeps its progress only as text.
struct ArchiveConsumer {
    private(set) var archive: RetentionOracle.View = [:]
    private(set) var mirror: RetentionOracle.View = [:]
    /// How often it had to receive a whole scope again.
    private(set) var resets = 0
    var isVerbose = false

    private var connection: (node: Int, process: Int, feed: PagedFeed)?
    /// The archived entries, which an erasure selects by key, timestamp and sequence number.
    private var entries: [RetentionOracle.WriteID: StoredVersion] = [:]
    private var cursor: String?
    private var progress: [Scope: [String: String]] = [:]
    /// The mirrored keys that have not been sent since their scope's reset.
    private var stale: Set<Oracle.Cell> = []

    /// Reads a server's feed to its end.
    ///
    /// - Parameter now: The time on the consumer's monotonic clock.
    mutating func catchUp(with node: SimulatedNode, _ store: Store, at now: Duration) throws {
        let open = connection.take().flatMap {
            ($0.node, $0.process) == (node.index, node.process) ? $0.feed : nil
        }
        var feed = try open ?? connect(to: store)
        var interruptions = 0
        while true {
            let page: PagedFeed.Page
            do { page = try feed.nextPage(at: now) } catch let error as PagedFeed.Interruption {
                interruptions += 1
                guard interruptions < 3 else { throw error }
                feed = try connect(to: store)
                continue
            }
            for item in page.items {
                if isVerbose { print("the consumer receives \(Self.describe(item))") }
                apply(item, mesh: store.reader.identity.root.meshID)
            }
            let (position, changes) = feed.drainProgress()
            cursor = position.text
            for (scope, entries) in changes {
                for (name, value) in entries { progress[scope, default: [:]][name] = value }
            }
            if page.isCaughtUp { break }
        }
        connection = (node.index, node.process, feed)
    }

    private func connect(to store: Store) throws -> PagedFeed {
        if isVerbose { print("the consumer connects with cursor \(cursor ?? "none")") }
        var subscription = FeedSubscription()
        subscription.wantsErasures = true
        subscription.cursor = cursor.flatMap(PagedCursor.init)
        for (scope, entries) in progress {
            var restored = ScopeProgress(filterHash: 0)
            guard entries.allSatisfy({ restored.restore($0, $1) }) else {
                throw RunFailure(reason: "the feed refuses its own progress of \(scope)")
            }
            subscription.scopes[scope] = restored
        }
        return try PagedFeed(
            store.reader, subscription,
            filter: FeedSubscription.Filter(scopes: { ShopClients.isAudited($0) }))
    }

    private static func describe(_ item: FeedItem) -> String {
        guard case .change(let key, let version, _, _) = item.kind else {
            return "\(item.scope) \(item.kind)"
        }
        return "\(item.scope) \(key) of \(version.map { "\($0.dot)" } ?? "no record")"
    }

    private mutating func apply(_ item: FeedItem, mesh: MeshID) {
        let scope = item.scope.description
        switch item.kind {
        case .change(let key, let entry?, _, _) where entry.merge == .log:
            archive[ClientModel.cell(item.scope, key), default: []].append(
                ClientModel.writeID(entry.record.body))
            entries[ClientModel.writeID(entry.record.body)] = entry
        case .change(let key, _, let state, _):
            let (cell, values) = (ClientModel.cell(item.scope, key), ShopClients.values(of: state))
            mirror[cell] = values.isEmpty ? nil : values
            stale.remove(cell)
        case .removal(let key, .erased):
            archive[ClientModel.cell(item.scope, key)] = nil
            mirror[ClientModel.cell(item.scope, key)] = nil
        case .erasure(let erasure):
            let set = ErasureSet([erasure], of: item.scope, mesh: mesh)
            for (cell, ids) in archive where cell.scope == scope {
                archive[cell] = ids.filter { id in
                    entries[id].map { !set.covers($0.record, at: $0.dot) } ?? true
                }
            }
        case .reset:
            resets += 1
            stale.formUnion(mirror.keys.filter { $0.scope == scope })
        case .complete:
            for cell in stale where cell.scope == scope { mirror[cell] = nil }
            stale = stale.filter { $0.scope != scope }
        case .removal(_, .expired), .retraction: break
        }
    }
}
