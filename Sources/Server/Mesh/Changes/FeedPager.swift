// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
package import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Converts the store's change feed into the events and resumable progress of `POST /v1/changes`.
/// In the API, a `Place` is a position in a log, and `life` is a writer generation.
package struct FeedPager: Sendable {
    package var connection: FeedConnection
    let purging: PurgeState
    let mesh: MeshID
    let wantsErasures: Bool

    /// Reads the next events from the database. After an error the pager is unusable.
    package mutating func next() throws -> (events: [FeedEvent], isCaughtUp: Bool) {
        do {
            let page = try connection.nextPage()
            let purges: PurgeState? = wantsErasures ? purging : nil
            let events = page.items.map { [mesh] in FeedEvent($0, mesh: mesh, purging: purges) }
            return (events, page.isCaughtUp)
        } catch is PagedFeed.Interruption {
            throw MeshError(.busy, "the server is repairing its database; resume the feed")
        }
    }

    /// Makes a page of the events since the last call, with the progress that they add.
    package mutating func takePage(_ events: [FeedEvent], isCaughtUp: Bool) -> FeedPage {
        let (cursor, scopes) = connection.feed.drainProgress()
        let progress = FeedProgressUpdate(
            cursor: cursor.text,
            scopes: Dictionary(uniqueKeysWithValues: scopes.map { ($0.description, $1) }))
        var page = FeedPage(events: events, progress: progress, caughtUp: isCaughtUp)
        let counts = connection.feed.drainExpiredCounts().map { ($0.description, $1) }
        if !counts.isEmpty { page.expired = Dictionary(uniqueKeysWithValues: counts) }
        let missed: Set<Scope> = exchange(&connection.feed.scopesWithMissedRemovals, with: [])
        if !missed.isEmpty { page.missedRemovals = missed.sorted().map(\.description) }
        return page
    }
}

extension ErasedRecords {
    fileprivate init(_ erasure: Erasure, mesh: MeshID) {
        self.init(
            erasure.targets, in: erasure.scope, upTo: (erasure.before, erasure.cutoffs.dots),
            mesh: mesh)
    }

    fileprivate init(
        _ targets: [Erasure.Target], in scope: Scope, upTo bounds: (before: UInt64, dots: [Dot]),
        mesh: MeshID
    ) {
        let (domain, salt) = Erasure.Target.hashContext(of: scope, mesh: mesh)
        self.init(
            domain: Hex.encode(domain), salt: Hex.encode(salt),
            targets: targets.map {
                Target(hash: Hex.encode($0.hash.array), prefix: $0.prefixLength)
            },
            beforeMs: bounds.before,
            places: bounds.dots.map {
                Place(
                    author: $0.author.node.description, life: String($0.author.generation.value),
                    sequence: $0.sequence)
            })
    }
}

extension FeedEvent {
    /// - Parameter purging: is nil unless the consumer wants erasures.
    fileprivate init(_ item: FeedItem, mesh: MeshID, purging: PurgeState?) {
        self.init(
            type: .change, id: item.id, scope: item.scope.description,
            namespace: item.scope.namespace)
        site = item.scope.siteName
        switch item.kind {
        case .reset: type = .reset
        case .complete: type = .complete
        case .removal(let key, let cause):
            (type, self.key) = (cause == .erased ? .erasure : .expiry, key.description)
            if cause == .erased, let bounds = purging?.erasures[item.scope]?.bounds(of: key) {
                let target = Erasure.Target(key: key, in: item.scope, mesh: mesh)
                erased = ErasedRecords([target], in: item.scope, upTo: bounds, mesh: mesh)
            }
        case .erasure(let erasure): (type, erased) = (.erasure, ErasedRecords(erasure, mesh: mesh))
        case .retraction(let last):
            type = .retraction
            set(last)
        case .change(let key, let version, let state, let origin):
            (self.key, self.origin) = (key.description, origin?.name)
            (etag, siblings) = (state.etag, max(state.versions.count - 1, 0))
            deleted = version?.record.kind != .put
            expires = state.lifetime.map { ExpiryDate.text(milliseconds: $0.last.endMilliseconds) }
            if state.hasExpired { removal = Removal.expired.rawValue }
            // Without a version the merge kind is unknown. A log entry is never sent as deleted, so
            // `register` stands in.
            merge = (version?.merge ?? .register).name
            guard let version else { return }
            set(version.dot)
            let serials: [SerialNumber] = state.numbers(of: version)
            if !serials.isEmpty { numbers = serials.map { ReceiptNumber($0) } }
            writtenMs = version.record.stamp.milliseconds
            writer = version.record.writer
            guard version.record.kind == .put else { return }
            contentType = version.record.contentType
            text = String(validating: version.record.body, as: UTF8.self)
            if text == nil { base64 = Data(version.record.body).base64EncodedString() }
        }
    }

    private mutating func set(_ dot: Dot) {
        author = dot.author.node.description
        (life, sequence) = (String(dot.author.generation.value), dot.sequence)
    }
}
