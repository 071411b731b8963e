// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto
package import MeshReplication
package import MeshRules
internal import MeshTrust
internal import Synchronization

/// Where a follower stands that was told of everything so far.
package struct Bookmark: Sendable {
    /// The last change of this server's feed.
    package let position: FeedPosition
    /// An encoded `Checkpoint`, for other servers of the site; nil where it is too large to be
    /// carried.
    package let checkpoint: [UInt8]?

    /// Names a bookmark, as a follower brings it back.
    package init(position: FeedPosition, checkpoint: [UInt8]?) {
        self.position = position
        self.checkpoint = checkpoint
    }

    /// The same for this server alone: where something could not be read, and so not told.
    var ofThisServer: Bookmark {
        Bookmark(position: position, checkpoint: nil)
    }
}

/// The bookmarks of followers since the last change: many follow the same scopes.
struct Bookmarks {
    private static let countMax = 256

    private var position = FeedPosition.beginning
    private var byName: [String: Bookmark] = [:]

    func find(_ name: String, at position: FeedPosition) -> Bookmark? {
        position == self.position ? byName[name] : nil
    }

    mutating func note(_ bookmark: Bookmark, of name: String) {
        if bookmark.position != position || byName.count >= Self.countMax { byName = [:] }
        position = bookmark.position
        byName[name] = bookmark
    }
}

/// Where a follower goes on.
package struct FollowerStart: Sendable {
    /// After this position comes everything that it was not told.
    package let position: FeedPosition
    /// What it was told by another server, which may come once more up to a position of the feed.
    private let known: (checkpoint: Checkpoint, through: FeedPosition, settled: FeedPosition)?

    /// Goes on with what comes after a position.
    ///
    /// - Parameter known: what another server told, up to which position that counts for entries of
    ///   logs, and up to which for values that others replace.
    package init(
        at position: FeedPosition,
        knowing known: (Checkpoint, through: FeedPosition, settled: FeedPosition)? = nil
    ) {
        self.position = position
        self.known = known
    }

    /// Whether the follower was told of a change already.
    ///
    /// A part of an object or a counter is told again: with others it makes what is shown.
    package func covers(_ change: StoredChange) -> Bool {
        guard let known, let version = change.version else { return false }
        let isSettled =
            switch version.merge {
            case .log: change.position <= known.through
            case .register: change.position <= known.settled
            case .counter, .fields: false
            }
        return isSettled && known.checkpoint.covers(version.dot, in: change.scope)
    }

    /// Whether a change is a further attempt of a log entry that has an idempotency key.
    package func repeats(_ change: StoredChange) -> Bool {
        guard let version = change.version, version.merge == .log else { return false }
        return change.state.map { $0.shown(for: version).dot != version.dot } ?? false
    }

    /// Whether a change is told with a later one of its key: a write of many fields is told once,
    /// as the object then is. Not where the later one may be covered.
    package func tellsLater(_ change: StoredChange) -> Bool {
        guard let state = change.state, let version = change.version,
            known.map({ change.position > $0.through }) ?? true
        else { return false }
        return state.told(for: version).position > change.position
    }
}

/// Creates and resumes change feed bookmarks, including those of other servers of the site.
package struct FeedBookmarks: Sendable {
    let store: Store

    /// Where a follower stands that has come to a position of the feed; nil where there is more to
    /// tell.
    ///
    /// What it claims is exactly what was told: of less a change could be left out at another
    /// server, and of more one that is lost with this server would be shown for ever.
    ///
    /// - Parameters:
    ///   - name: the same for the same scopes.
    ///   - damage: `damageMet` from before the changes were read. What could not be read was not
    ///     told, so where more was met the bookmark counts at this server alone.
    package func make(
        at position: FeedPosition, of name: String, since damage: Int, _ scopes: (Scope) -> Bool
    ) throws -> Bookmark? {
        let bookmark = try bookmark(at: position, of: name, scopes)
        return store.damageMet == damage ? bookmark : bookmark?.ofThisServer
    }

    private func bookmark(
        at position: FeedPosition, of name: String, _ scopes: (Scope) -> Bool
    ) throws -> Bookmark? {
        if let known = store.caches.bookmarks.withLock({ $0.find(name, at: position) }) {
            return known
        }
        let bookmark = try store.read { snapshot -> Bookmark? in
            guard try snapshot.feed(after: position, limit: 1).isEmpty else { return nil }
            return Bookmark(
                position: position, checkpoint: try checkpoint(of: scopes, snapshot)?.encoded)
        }
        if let bookmark { store.caches.bookmarks.withLock { $0.note(bookmark, of: name) } }
        return bookmark
    }

    /// A page of records, and from where to follow them.
    package func listToFollow(
        _ scope: Scope, prefix: [UInt8], limit: Int, isLast: (KeyState) -> Bool
    ) throws -> (states: [KeyState], bookmark: Bookmark) {
        // Read before the records, so that nothing that comes meanwhile is left out.
        let (position, damage) = (store.lastPosition, store.damageMet)
        let (states, bookmark) = try store.read(allOf: scope) { snapshot in
            let checkpoint = try checkpoint(
                of: { $0.namespace == scope.namespace }, snapshot)
            return (
                try snapshot.list(
                    scope, prefix: prefix, after: nil, limit: limit, isLast: isLast),
                Bookmark(position: position, checkpoint: checkpoint?.encoded)
            )
        }
        return (states, store.damageMet == damage ? bookmark : bookmark.ofThisServer)
    }

    /// How far each log of some scopes is known; nil where there are too many to be carried.
    private func checkpoint(
        of scopes: (Scope) -> Bool, _ snapshot: any RecordSnapshot
    ) throws -> Checkpoint? {
        var checkpoint = Checkpoint(by: store.identity.certificate.node)
        let shown = try snapshot.scopes().filter(scopes)
        guard shown.count <= Checkpoint.scopesMax else { return nil }
        var ended: [LogName] = []
        var named = 0
        for scope in shown {
            guard let heads = try Self.heads(of: scope, snapshot) else { return nil }
            var nodes: Set<NodeID> = []
            for (log, head) in heads {
                guard let told = head.told else { continue }
                checkpoint.note(told, of: log)
                // Of the logs of a node only the latest goes on.
                let isLatest = nodes.insert(log.author.node).inserted
                if isLatest, named < StoreLimits.logsNamed {
                    named += 1
                } else if told.through == head.frontier {
                    ended.append(log)
                }
            }
        }
        if checkpoint.encoded != nil { return checkpoint }
        return checkpoint.summing(ended, salt: UInt64(littleEndianBytes: store.random(8)))
    }

    /// Where a follower of some scopes goes on that has come to a bookmark; nil where it has to
    /// list anew.
    ///
    /// A position that has come no further than what is left of its epoch says it all. One of a
    /// neighbour is of no use here, and the follower goes on from what it was told of each log. So
    /// does one whose row was trimmed, unless a repair has restarted the feed.
    package func resume(
        _ bookmark: Bookmark, of epoch: [UInt8], _ scopes: (Scope) -> Bool
    ) throws -> FollowerStart? {
        let start = try start(at: bookmark, of: epoch, scopes)
        // The follower lists again, and a cached page must not give it the same expired bookmark.
        if start == nil, epoch == store.epoch { store.caches.lists.removeAll() }
        return start
    }

    private func start(
        at bookmark: Bookmark, of epoch: [UInt8], _ scopes: (Scope) -> Bool
    ) throws -> FollowerStart? {
        if store.purging.hasOutrun(bookmark.position) { return nil }
        if let position = try store.resume(bookmark.position, of: epoch) {
            return FollowerStart(at: position)
        }
        guard let checkpoint = bookmark.checkpoint.flatMap({ try? Checkpoint(decoding: $0) })
        else { return nil }
        let isOwn = checkpoint.isBy(store.identity.certificate.node)
        if try isOwn && store.resume(.beginning, of: epoch) == nil { return nil }
        return try resume(checkpoint, from: isOwn ? bookmark.position : nil, scopes)
    }

    /// The longest pause between two comparisons.
    private static let lately = Duration.seconds(20)

    /// - Parameter own: The follower's position, if this server issued the checkpoint.
    /// - Returns: nil where not all that the follower was told is here, or very much is new to it.
    private func resume(
        _ checkpoint: Checkpoint, from own: FeedPosition?, _ scopes: (Scope) -> Bool
    ) throws -> FollowerStart? {
        // Of what comes after this the follower is told, whether it knows it or not.
        let end = store.lastPosition
        // Two servers that hold the same places may show different values of a key until they were
        // compared: those that changed here lately are told in any case. Entries of logs stay.
        let settled = end.earlier(by: Self.lately)
        return try store.read { snapshot in
            var logs: [Scope: [(log: LogName, head: LogHead)]] = [:]
            var ends: [LogName: Checkpoint.Told] = [:]
            for scope in try snapshot.scopes().filter(scopes) {
                guard let heads = try Self.heads(of: scope, snapshot) else { return nil }
                logs[scope] = heads
                for (log, head) in heads {
                    if let told = head.told, told.through == head.frontier { ends[log] = told }
                }
            }
            guard let checkpoint = checkpoint.naming(by: ends, in: scopes) else { return nil }
            var start = own ?? settled
            let told = checkpoint.counts.filter { scopes($0.key) }
            for scope in Set(logs.keys).union(told.keys) {
                let heads = logs[scope] ?? []
                var known = 0
                for (log, head) in heads where head.frontier > 0 {
                    guard
                        let place = try place(in: log, head, told: checkpoint, snapshot),
                        let first = try news(of: log, after: place, isBounded: own == nil, snapshot)
                    else { return nil }
                    if place > 0 { known += 1 }
                    start = min(start, first)
                }
                // A log that is not here at all may be lost, or cut off with its author.
                guard known == told[scope] ?? 0 else { return nil }
            }
            if own != nil { return FollowerStart(at: start) }
            return FollowerStart(at: start, knowing: (checkpoint, through: end, settled))
        }
    }

    private func place(
        in log: LogName, _ head: LogHead, told: Checkpoint, _ snapshot: any RecordSnapshot
    ) throws -> UInt64? {
        try told.told(of: log, here: head) { place in
            if place == head.frontier { return head.id }
            return try snapshot.commit(of: log, holding: place)?.header.id(
                in: store.identity.root.meshID)
        }
    }

    /// After which position the feed tells what lives in a log past a place; nil where that is more
    /// than a follower is to be told in this way.
    private func news(
        of log: LogName, after place: UInt64, isBounded: Bool, _ snapshot: any RecordSnapshot
    ) throws -> FeedPosition? {
        let limit = StoreLimits.changesResumed
        let found = try snapshot.firstTold(of: log, after: place, limit: limit)
        guard found.count < limit || !isBounded else { return nil }
        return found.position?.previous ?? .end
    }

    /// The logs of a scope; nil where there are more than a follower can carry.
    private static func heads(
        of scope: Scope, _ snapshot: any RecordSnapshot
    ) throws -> [(log: LogName, head: LogHead)]? {
        let heads = try snapshot.heads(in: scope, limit: StoreLimits.logsFollowed + 1)
        return heads.count <= StoreLimits.logsFollowed ? heads : nil
    }
}
