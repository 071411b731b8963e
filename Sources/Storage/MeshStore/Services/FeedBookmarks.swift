// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication
package import MeshRules
internal import MeshTrust
internal import Synchronization

/// The content of a cursor: where a change-feed consumer resumes after receiving every change.
///
/// It has two parts, because a feed position is valid at only one server. The *checkpoint* lists
/// the last delivered sequence number of each log, and those are the same at every server.
package struct Bookmark: Sendable {
    /// The last change of this server's feed.
    package let position: FeedPosition
    /// An encoded `Checkpoint`, with which other servers of the site can resume; nil if too large.
    package let checkpoint: [UInt8]?

    package init(position: FeedPosition, checkpoint: [UInt8]?) {
        (self.position, self.checkpoint) = (position, checkpoint)
    }

    /// A bookmark that is valid only at this server, for when a corrupt record was not delivered.
    var localOnly: Bookmark { Bookmark(position: position, checkpoint: nil) }
}

/// Caches the bookmarks for the current feed position, as many consumers follow the same scopes.
struct BookmarkCache {
    private static let countMax = 256

    private var position = FeedPosition.beginning
    private var byCacheKey: [String: Bookmark] = [:]

    func find(_ cacheKey: String, at position: FeedPosition) -> Bookmark? {
        position == self.position ? byCacheKey[cacheKey] : nil
    }

    mutating func insert(_ bookmark: Bookmark, of cacheKey: String) {
        if bookmark.position != position || byCacheKey.count >= Self.countMax { byCacheKey = [:] }
        position = bookmark.position
        byCacheKey[cacheKey] = bookmark
    }
}

/// Where a consumer that stores only a cursor resumes, and which later changes it already has.
package struct ConsumerStart: Sendable {
    /// Two servers with equally long logs can show different values until anti-entropy next runs,
    /// which takes at most this long. A failover therefore resends the values that are this recent.
    fileprivate static let resendWindow: Duration = .seconds(20)

    fileprivate(set) var position: FeedPosition
    /// The previous server's checkpoint, and where this server's feed ended at the failover.
    fileprivate var failover: (checkpoint: Checkpoint, end: FeedPosition)?

    package init(at position: FeedPosition) { self.position = position }

    /// Returns the event for a feed entry; nil if the consumer needs none.
    ///
    /// Suppose that a key has concurrent versions A and B, and B comes later in the feed. If reads
    /// return B (`state.versions.first`), the event for A may be skipped. Otherwise A is sent, even
    /// if A is not the key's value, because a consumer may act on the version in an event.
    func change(
        for entry: FeedEntry, among versions: [StoredVersion], _ removal: Removal?
    ) -> StoredChange? {
        let (scope, key, version) = entry.parts
        let state: KeyState? = versions.isEmpty ? nil : KeyState(key, versions)
        if let version {
            guard !isDelivered(version, in: scope),
                ScopeFollower.needsEventOrCorrection(
                    version, among: versions,
                    wasSent: { $0.position < version.position || isDelivered($0, in: scope) },
                    comesLater: {
                        $0.position > version.position && !isDelivered($0, in: scope)
                            && $0.position == state?.versions.first?.position
                    })
            else { return nil }
        }
        return StoredChange(
            scope: scope, key: key, version: version, position: entry.position,
            state: state, removal: removal)
    }

    private func isDelivered(_ version: StoredVersion, in scope: Scope) -> Bool {
        guard let (checkpoint, end) = failover else { return false }
        let mayBeSkipped: Bool =
            switch version.merge {
            case .log: version.position <= end
            case .register: version.position <= end.earlier(by: Self.resendWindow)
            // The value also depends on the key's other versions.
            case .counter, .fields: false
            }
        return mayBeSkipped && checkpoint.covers(version.dot, in: scope)
    }
}

/// Creates and resumes change feed bookmarks, including those of other servers of the site.
package struct FeedBookmarks: Sendable {
    let store: StoreReader

    /// The number of reads that found corruption. Get this before reading changes; see `make`.
    package var corruptReads: Int { store.corruptionEvents }

    /// Creates the bookmark for a feed position; nil if the feed has later entries.
    ///
    /// The checkpoint must cover exactly what was delivered. If it covered more, a failover would
    /// skip changes. If it covered less, the next server could not notice that the consumer has a
    /// change which was lost with this server.
    ///
    /// - Parameters:
    ///   - cacheKey: identifies the scopes that `isFollowed` selects.
    ///   - corruptReadsBefore: `corruptReads` from before the changes were read. If it has grown, a
    ///     record may have been skipped, so the bookmark is valid only at this server.
    package func make(
        at position: FeedPosition, of cacheKey: String, since corruptReadsBefore: Int,
        _ isFollowed: (Scope) -> Bool
    ) throws -> Bookmark? {
        let cached: Bookmark? = store.caches.bookmarks.withLock { $0.find(cacheKey, at: position) }
        let bookmark: Bookmark? =
            try cached ?? buildAndCache(at: position, of: cacheKey, isFollowed)
        return store.corruptionEvents == corruptReadsBefore ? bookmark : bookmark?.localOnly
    }

    private func buildAndCache(
        at position: FeedPosition, of cacheKey: String, _ isFollowed: (Scope) -> Bool
    ) throws -> Bookmark? {
        let bookmark = try store.read { snapshot -> Bookmark? in
            guard try snapshot.feed(after: position, limit: 1).isEmpty else { return nil }
            return Bookmark(
                position: position, checkpoint: try checkpoint(of: isFollowed, snapshot)?.encoded)
        }
        if let bookmark { store.caches.bookmarks.withLock { $0.insert(bookmark, of: cacheKey) } }
        return bookmark
    }

    /// A page of records, and the bookmark from which to follow their changes.
    package func listToFollow(
        _ scope: Scope, prefix: [UInt8], limit: Int, isLast: (KeyState) -> Bool,
        isLastSkipped: (KeyState) -> Bool = { _ in false }
    ) throws -> (states: [KeyState], bookmark: Bookmark) {
        // Take the position first, so that no concurrent change is missed.
        let (position, corruptReadsBefore) = (store.lastPosition, store.corruptionEvents)
        let (states, bookmark) = try store.read(allOf: scope) { snapshot in
            let checkpoint = try checkpoint(of: { $0.namespace == scope.namespace }, snapshot)
            return (
                try snapshot.list(
                    scope, prefix: prefix, after: nil, limit: limit, isLast: isLast,
                    isLastSkipped: isLastSkipped),
                Bookmark(position: position, checkpoint: checkpoint?.encoded)
            )
        }
        return (
            states, store.corruptionEvents == corruptReadsBefore ? bookmark : bookmark.localOnly
        )
    }

    /// The progress of each log in some scopes; nil if there are too many for a checkpoint.
    private func checkpoint(
        of isFollowed: (Scope) -> Bool, _ snapshot: any RecordSnapshot
    ) throws -> Checkpoint? {
        var checkpoint = Checkpoint(by: store.identity.certificate.node)
        let followed = try snapshot.scopes().filter(isFollowed)
        guard followed.count <= Checkpoint.scopesMax else { return nil }
        var compactable: [LogName] = []
        var explicitCount = 0
        for scope in followed {
            guard let heads = try Self.headsIfFew(of: scope, snapshot) else { return nil }
            var nodes: Set<NodeID> = []
            for (log, head) in heads {
                guard let delivered = head.delivered else { continue }
                checkpoint.set(delivered, of: log)
                // Only a node's latest log can still grow, so those are listed explicitly. If space
                // runs out, the other fully delivered logs are reduced to checksums. `heads`
                // lists the most recently discovered logs first.
                let isLatest = nodes.insert(log.author.node).inserted
                if isLatest, explicitCount < StoreLimits.checkpointLogsListed {
                    explicitCount += 1
                } else if delivered.through == head.frontier {
                    compactable.append(log)
                }
            }
        }
        let fitsInCursor: Bool = checkpoint.encoded != nil
        if fitsInCursor { return checkpoint }
        return checkpoint.compacting(
            compactable, salt: UInt64(littleEndianBytes: store.process.random(8)))
    }

    /// Classifies a cursor. It is `foreign` if another server issued it, `invalidated` if the feed
    /// was since restarted, and `rowMissing` if only its own entry is gone.
    func validity(
        of position: FeedPosition, in epoch: [UInt8], wasIssuedHere: Bool
    ) throws -> ScopeProgress.CursorValidity {
        if try store.resume(position, of: epoch) != nil { return .valid }
        guard wasIssuedHere else { return .foreign }
        return try store.continues(epoch) ? .rowMissing : .invalidated
    }

    /// Finds where a consumer of some scopes resumes. Returns nil if it must reload all records.
    package func resume(
        _ bookmark: Bookmark, of epoch: [UInt8], _ isFollowed: (Scope) -> Bool
    ) throws -> ConsumerStart? {
        // A malformed checkpoint counts as none, because the position may suffice.
        let checkpoint: Checkpoint? = bookmark.checkpoint.flatMap { try? Checkpoint(decoding: $0) }
        let wasIssuedHere: Bool = checkpoint?.isIssuedBy(store.identity.certificate.node) ?? false
        var validity = try validity(of: bookmark.position, in: epoch, wasIssuedHere: wasIssuedHere)
        if store.horizons(past: bookmark.position).keys.contains(where: isFollowed) {
            validity = .invalidated
        }
        if validity == .valid { return ConsumerStart(at: bookmark.position) }
        if validity != .invalidated, let checkpoint,
            var start = try resume(
                checkpoint, from: wasIssuedHere ? bookmark.position : nil, isFollowed)
        {
            if wasIssuedHere { return start }
            let left: FeedPosition = bookmark.position.earlier(by: ConsumerStart.resendWindow)
            // No log records an expiry, so the feed goes back to where the consumer left.
            if try store.read({ try $0.hasPurgeLists(after: left, isFollowed) }) {
                start.position = min(start.position, left)
            }
            return start
        }
        // The consumer reloads, and a cached page must not give it the same expired bookmark.
        if epoch == store.epoch { store.caches.lists.removeAll() }
        return nil
    }

    /// Translates a checkpoint into a position in this server's feed.
    ///
    /// - Parameter localPosition: The consumer's position, if this server issued the checkpoint.
    /// - Returns: Nil if this server lacks what the consumer has, or if reloading is cheaper.
    private func resume(
        _ checkpoint: Checkpoint, from localPosition: FeedPosition?, _ isFollowed: (Scope) -> Bool
    ) throws -> ConsumerStart? {
        let isFailover: Bool = localPosition == nil
        let feedEnd: FeedPosition = store.lastPosition
        return try store.read { snapshot in
            // 1. A large checkpoint has only checksums for some logs. Match them to local logs.
            var logs: [Scope: [(log: LogName, head: LogHead)]] = [:]
            var intactLogEnds: [LogName: Checkpoint.DeliveredPrefix] = [:]
            for scope in try snapshot.scopes().filter(isFollowed) {
                guard let heads = try Self.headsIfFew(of: scope, snapshot) else { return nil }
                logs[scope] = heads
                for (log, head) in heads {
                    if let delivered = head.delivered, delivered.through == head.frontier {
                        intactLogEnds[log] = delivered
                    }
                }
            }
            guard let checkpoint = checkpoint.expanded(using: intactLogEnds, in: isFollowed) else {
                return nil
            }
            var position: FeedPosition =
                localPosition ?? feedEnd.earlier(by: ConsumerStart.resendWindow)
            for scope in Set(logs.keys).union(checkpoint.counts.keys.filter(isFollowed)) {
                let heads = logs[scope] ?? []
                guard
                    var progress = ScopeProgress(
                        checkpoint, in: scope, storedLogs: heads.map(\.log))
                else { return nil }
                // 2. Check that this server has the same commits as the consumer.
                var isVerified: Bool = true
                let isSameHistory = try progress.compare(with: heads, declaredEnds: [:]) {
                    log, last in
                    if let id = try snapshot.commitID(of: log, containing: last) { return id }
                    // A missing commit is fine if it has expired, as the feed reports the removal.
                    let hasExpired: Bool =
                        try !isFailover
                        && snapshot.expiredCount(
                            among: [log.author: [last...last]], in: scope, root: store.identity.root
                        ) > 0
                    if !hasExpired { isVerified = false }
                    return nil
                }
                guard isSameHistory, isVerified, !progress.isAheadOfServer else { return nil }
                // 3. Move back to just before the earliest unread record.
                for (log, _) in heads {
                    let limit: Int = StoreLimits.failoverBacklog
                    let unread = try snapshot.firstFeedPosition(
                        of: log, after: progress.frontier(of: log.author), limit: limit)
                    guard unread.count < limit || !isFailover else { return nil }
                    position = min(position, unread.position?.previous ?? .end)
                }
            }
            var start = ConsumerStart(at: position)
            if isFailover { start.failover = (checkpoint, feedEnd) }
            return start
        }
    }

    private static func headsIfFew(
        of scope: Scope, _ snapshot: any RecordSnapshot
    ) throws -> [(log: LogName, head: LogHead)]? {
        let heads = try snapshot.heads(in: scope, limit: StoreLimits.checkpointLogs + 1)
        return heads.count <= StoreLimits.checkpointLogs ? heads : nil
    }
}
