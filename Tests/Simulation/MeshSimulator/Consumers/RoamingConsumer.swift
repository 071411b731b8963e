// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshOracle
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// A change feed consumer that moves between the servers of a site.
///
/// It resumes from a bookmark: a position in one server's feed, plus a checkpoint that is valid at
/// the other servers.
struct RoamingConsumer {
    /// Its name in the oracle.
    let name: String
    private var connection: (node: Int, process: Int, epoch: [UInt8])?
    private var bookmark: Bookmark?
    private var bookmarkEpoch: [UInt8] = []
    private var feed: PagedFeed?

    init(site: String) { name = "the roaming consumer of \(site)" }

    func isConnected(to node: SimulatedNode) -> Bool {
        connection.map {
            $0.node == node.index && $0.process == node.process
                && $0.epoch == node.store?.reader.epoch
        } ?? false
    }

    /// Reads a server's feed to its end, if the consumer is connected there or moves there.
    ///
    /// - Returns: Whether it came from another server and resumed without a resync.
    mutating func read(
        from node: SimulatedNode, store: Store, moves: Bool, model: ClientModel, history: History
    ) throws -> Bool {
        // A server that has moved to this site holds more scopes than its neighbours.
        let scopes: @Sendable (Scope) -> Bool = { [certificate = node.identity.certificate] in
            !$0.isBuiltIn && certificate.allows(.read, $0)
        }
        let (previous, corruptionCount) = (connection?.node, store.reader.corruptionEvents)
        var hasResumed: Bool = false
        if !isConnected(to: node) {
            guard moves || previous == nil else { return false }
            if history.hasCorruption {
                // Without its checkpoint, only the server that issued a bookmark accepts it.
                bookmark = bookmark.map { Bookmark(position: $0.position, checkpoint: nil) }
            }
            hasResumed = try connect(to: node, store: store, scopes: scopes)
            if !hasResumed {
                let cells = try model.readAll(store).filter { node.reads($0.key.scope) }
                history.oracle.recordResync(name, cells)
            }
        }
        var next: Bookmark?
        while next == nil, var open = feed {
            let page: PagedFeed.Page
            do { page = try open.nextPage(at: .zero) } catch is PagedFeed.Interruption {
                connection = nil
                bookmark = nil
                return try read(
                    from: node, store: store, moves: true, model: model, history: history)
            }
            feed = open
            for change in page.changes {
                for (cell, values) in model.visibleWrites(
                    change.state, of: change.key, in: change.scope)
                {
                    history.oracle.recordFeedEvent(name, cell, shows: values)
                }
            }
            if page.isCaughtUp {
                next = try store.reader.bookmarks.make(
                    at: open.position, of: "apps", since: corruptionCount, scopes)
            }
        }
        (bookmark, bookmarkEpoch) = (next, store.reader.epoch)
        return hasResumed && previous != node.index
    }

    /// Returns whether the server accepted the bookmark.
    private mutating func connect(
        to node: SimulatedNode, store: Store, scopes: @escaping @Sendable (Scope) -> Bool
    ) throws -> Bool {
        connection = (node.index, node.process, store.reader.epoch)
        let resumed = try bookmark.flatMap {
            try store.reader.bookmarks.resume($0, of: bookmarkEpoch, scopes)
        }
        let start = resumed ?? ConsumerStart(at: store.reader.lastPosition)
        feed = PagedFeed(store.reader, from: start, filter: FeedSubscription.Filter(scopes: scopes))
        return resumed != nil
    }
}
