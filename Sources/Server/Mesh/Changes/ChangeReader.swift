// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// One consumer's position in the change feed.
package struct ChangeReader: Sendable {
    package enum Step: Sendable {
        /// The next changes. Empty if the filter excluded all of them.
        case changes([MeshRecord])
        /// Every change so far has been returned.
        case caughtUp(FeedCursor)
    }

    private static let pageSize = 100

    private let store: Store
    private let filter: ChangeFilter
    private let start: FollowerStart
    private let epoch: [UInt8]
    private let horizon: FeedPosition
    private var position: FeedPosition
    /// The store's count of corrupt reads when this run of changes began.
    private var corruptReads: Int?

    init(_ store: Store, _ filter: ChangeFilter, from start: FollowerStart) {
        (self.store, self.filter, self.start) = (store, filter, start)
        (position, epoch, horizon) = (start.position, store.epoch, store.purging.horizon)
    }

    /// Passes over the changes that did not wake the consumer. It must have caught up.
    package mutating func skipUnrelated(to subscription: ChangeSubscription) {
        position = max(position, subscription.takeUnreadStart())
    }

    /// Reads the database.
    package mutating func next() throws -> Step {
        if case .token(let token) = filter.access, try !SiteTokens(store: store).isValid(token) {
            throw MeshError(.unauthorised, "the token has expired or was revoked")
        }
        // In a new epoch, records may be visible that the feed never reported.
        guard store.epoch == epoch else { throw MeshError.cursorGone }
        let before = corruptReads ?? store.damageMet
        corruptReads = before
        let (changes, reached) = try store.changes(
            after: position, limit: Self.pageSize, showsState: { filter.includes($0) })
        if store.purging.hasOutrun(position, since: horizon) { throw MeshError.cursorGone }
        if reached > position {
            position = reached
            let wanted = changes.filter {
                filter.includes($0) && !start.covers($0) && !start.tellsLater($0)
                    && !start.repeats($0)
            }
            return .changes(wanted.map { record(of: $0) })
        }
        let bookmark = try store.bookmarks.make(at: position, of: filter.cacheKey, since: before) {
            filter.includes($0)
        }
        guard let bookmark else { return .changes([]) }
        corruptReads = nil
        return .caughtUp(FeedCursor(epoch: epoch, bookmark))
    }

    private func record(of change: StoredChange) -> MeshRecord {
        guard let state = change.state, let version = change.version ?? state.versions.first else {
            return MeshRecord(removed: change, epoch: epoch)
        }
        var record = MeshRecord(state.told(for: version), of: state, in: change.scope, epoch: epoch)
        (record.position, record.cause) = (change.position, change.version?.dot)
        return record
    }
}

extension MeshError {
    static let cursorGone = MeshError(
        .cursorGone,
        "this server cannot resume from the cursor, which is from an earlier database, from before a purge, or from a server with changes that this one lacks; list the records and follow from the list's cursor"
    )
}
