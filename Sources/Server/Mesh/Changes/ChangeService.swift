// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshRules
internal import MeshStore
package import MeshTrust

/// The change feed of a node: local writes and replicated ones, in the order of their arrival.
public struct ChangeService: Sendable {
    let store: StoreReader
    let hub: ChangeHub
    let clock: any NodeClock

    /// Returns the changes after a cursor, and then new ones as they arrive.
    ///
    /// - Parameters:
    ///   - namespaces: empty for all application namespaces.
    ///   - site: restricts namespaces that have records per site; nil for all sites on this node.
    ///   - cursor: from a checkpoint or a list, or `"now"`. Nil starts with all current records.
    ///   - follows: false ends the sequence at the first checkpoint.
    /// - Throws: `cursorGone` if the consumer has to list the records again.
    public func feed(
        of namespaces: [String] = [], site: String? = nil, prefix: String = "",
        since cursor: String? = nil, follows: Bool = true
    ) async throws(MeshError) -> MeshChanges {
        let filter = try ChangeFilter(
            namespaces: namespaces, site: site, prefix: prefix, access: .local)
        return try await store.readers.perform {
            _ = try checkSelection(filter, awaitsNamespaces: follows)
            let reader = try reader(filter, since: cursor, follows: follows)
            return MeshChanges(readers: store.readers, reader: reader)
        }
    }

    /// Throws if no record on this node can match the filter, because the client could not tell
    /// such a feed from one that has caught up. Reads the database.
    ///
    /// - Parameter awaitsNamespaces: lets a client subscribe before a namespace is created.
    /// - Returns: a warning about the part of the selection that this node lacks.
    package func checkSelection(_ filter: ChangeFilter, awaitsNamespaces: Bool) throws -> String? {
        for name in filter.namespaces where awaitsNamespaces {
            if try store.policies.current(of: name) == nil {
                return WriteRefusal.unknownNamespace(name).description
            }
        }
        // A shard of the centre serves only `siteRange`, so it may lack the requested sites.
        return try ScopeResolver(store: store).resolve(
            namespaces: filter.namespaces,
            sites: filter.siteRange == nil ? filter.sites.sorted() : [])
    }

    /// Opens the feed for a consumer that stores only a cursor. Reads the database.
    package func reader(
        _ filter: ChangeFilter, since text: String?, follows: Bool
    ) throws -> ChangeReader {
        let filter = try excludingFormerGroups(filter)
        if !follows { try requireFilled(filter) }
        var start: ConsumerStart? = ConsumerStart(at: text == nil ? .beginning : store.lastPosition)
        if let text, text != "now" {
            let cursor = try FeedCursor(text)
            start = try store.bookmarks.resume(cursor.bookmark, of: cursor.epoch, filter.includes)
        }
        guard let start else { throw MeshError.cursorGone }
        let feed = PagedFeed(store, from: start, filter: filter.storeFilter)
        let connection = try connect(
            feed, filter.access, following: follows ? filter.interest : nil)
        return ChangeReader(connection: connection, bookmarks: store.bookmarks, filter: filter)
    }

    /// Opens the feed for a consumer that also stores its progress in each log, which any server
    /// can resume. `request` is the JSON of a `FeedRequest`. Reads the database.
    ///
    /// - Parameter siteRange: limits the feed to the sites of one shard of the centre.
    package func pager(
        for request: [UInt8], access: Access, siteRange: SiteRange? = nil
    ) throws -> (pager: FeedPager, filter: ChangeFilter, warning: String?) {
        let request = try FeedRequestReader(request)
        let (filter, warning) = try self.filter(of: request, access: access, siteRange: siteRange)
        if !request.subscription.follows { try requireFilled(filter) }
        let feed = try PagedFeed(store, request.subscription, filter: filter.storeFilter)
        let wantsErasures: Bool = request.subscription.wantsErasures
        // The consumer's progress covers all keys, so wake the consumer even for keys outside the
        // requested prefix. Completing an erasure writes no record to the erased scope, so a
        // consumer that wants erasures must be woken by every write.
        let interest: ChangeInterest =
            wantsErasures
            ? .everything : .records(namespaces: filter.namespaces, sites: filter.sites)
        let pager = FeedPager(
            connection: try connect(
                feed, access, following: request.subscription.follows ? interest : nil),
            purging: store.purging, mesh: store.identity.root.meshID, wantsErasures: wantsErasures)
        return (pager, filter, warning)
    }

    /// Throws what `pager` would for a bad request. Reads the database.
    package func validate(_ request: [UInt8], access: Access, siteRange: SiteRange?) throws {
        _ = try filter(of: try FeedRequestReader(request), access: access, siteRange: siteRange)
    }

    /// Measures what the paged feed would send for the same request. Reads the database.
    package func backlog(
        for request: [UInt8], access: Access, siteRange: SiteRange? = nil
    ) throws -> FeedBacklog {
        let request = try FeedRequestReader(request)
        let filter = try filter(of: request, access: access, siteRange: siteRange).filter
            .storeFilter
        let (count, age) = try request.subscription.backlog(at: store, filter)
        return FeedBacklog(events: count, oldestMs: age.map { UInt64($0 / .milliseconds(1)) })
    }

    private func filter(
        of request: FeedRequestReader, access: Access, siteRange: SiteRange?
    ) throws -> (filter: ChangeFilter, warning: String?) {
        var filter = try ChangeFilter(request, access: access)
        filter.siteRange = siteRange
        let warning: String? = try checkSelection(filter, awaitsNamespaces: false)
        return (try excludingFormerGroups(filter), warning)
    }

    /// A feed that ends is a list, and must be complete. One that follows delivers the rest later.
    private func requireFilled(_ filter: ChangeFilter) throws {
        guard let reason = store.repairs.firstFillReason() else { return }
        if filter.namespaces.isEmpty { throw StoreError.notFilled(reason) }
        let site: String? = filter.sites.count == 1 ? filter.sites.first : nil
        for name in filter.namespaces {
            try store.repairs.requireFilled(namespace: name, site: site)
        }
    }

    /// When a site leaves a group, the group's records stay on disk. Keeps them out of the feed.
    private func excludingFormerGroups(_ filter: ChangeFilter) throws -> ChangeFilter {
        for name in filter.namespaces { try ScopeResolver(store: store).refuseIfGroupLeft(name) }
        var filter = filter
        filter.isWithdrawn = { [fleet = store.fleetConfig] in fleet.isWithdrawn($0) }
        return filter
    }

    private func connect(
        _ feed: PagedFeed, _ access: Access, following interest: ChangeInterest?
    ) throws -> FeedConnection {
        // A store that is down must refuse the feed before a response has begun.
        try store.read { _ in }
        return FeedConnection(
            feed: feed, access: access, tokens: SiteTokens(store: store),
            subscription: try interest.map(hub.subscribe), clock: clock, opened: clock.uptime)
    }

    /// The cursor of the latest change, valid on this node only.
    package var currentCursor: String {
        FeedCursor.text(of: store.lastPosition, in: store.epoch)
    }
}
