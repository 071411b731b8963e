// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshRules
internal import MeshStore

/// Converts the store's change feed into records and checkpoints (cursors from which to resume).
package struct ChangeReader: Sendable {
    package var connection: FeedConnection
    let bookmarks: FeedBookmarks
    let filter: ChangeFilter
    /// The store's count of corrupt reads when this run of pages began. It shows whether corruption
    /// may have hidden records that the next checkpoint would cover.
    var corruptReads: Int?
    /// Whether to send a checkpoint once the feed has caught up. Returning any record sets this.
    package var owesCheckpoint: Bool = true

    /// Reads the next page from the database.
    package mutating func next() throws -> (changes: [MeshChange], isCaughtUp: Bool) {
        let before: Int = corruptReads ?? bookmarks.corruptReads
        corruptReads = before
        let page: PagedFeed.Page
        do { page = try connection.nextPage() } catch is PagedFeed.Interruption {
            throw MeshError.cursorGone
        }
        let epoch: [UInt8] = connection.feed.epoch
        var changes: [MeshChange] = page.changes.map { .record(record(of: $0, epoch: epoch)) }
        if !changes.isEmpty { owesCheckpoint = true }
        guard page.isCaughtUp else { return (changes, false) }
        if owesCheckpoint {
            let bookmark: Bookmark? = try bookmarks.make(
                at: connection.feed.position, of: filter.cacheKey, since: before, filter.includes)
            guard let bookmark else { return (changes, false) }
            changes.append(.checkpoint(FeedCursor(epoch: epoch, bookmark).text))
        }
        owesCheckpoint = false
        corruptReads = nil
        return (changes, true)
    }

    private func record(of change: StoredChange, epoch: [UInt8]) -> MeshRecord {
        guard let state = change.state, let version = change.version ?? state.versions.first else {
            return MeshRecord(removed: change, epoch: epoch)
        }
        var record = MeshRecord(
            state.feedVersion(for: version), of: state, in: change.scope, epoch: epoch)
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
