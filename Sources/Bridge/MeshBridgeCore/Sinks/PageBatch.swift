// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// Change feed pages that arrived while the sink was busy, merged so that they share one commit.
package struct PageBatch: Sendable {
    package static let eventsMax = 1000
    private static let bytesMax = 1 << 20
    private static let hashBytes = 80  // The estimated size of one key hash in an erasure event.

    package private(set) var events: [FeedEvent] = []
    package private(set) var progress: FeedProgressUpdate?
    package private(set) var isCaughtUp = false
    /// The shards of the centre that were unavailable for the last page.
    package private(set) var missing: [MissingRange] = []
    /// By scope, how many log entries expired before they were read.
    private var expired: [String: UInt64] = [:]
    private var byteCount = 0

    package init() {}

    /// A batch exceeds the limits by at most one page.
    package var isFull: Bool { events.count >= Self.eventsMax || byteCount >= Self.bytesMax }

    /// A data loss message, if log entries expired before they could be delivered.
    package var gap: String? {
        guard let scope = expired.keys.min() else { return nil }
        let others = expired.count > 1 ? " and \(expired.count - 1) more scopes" : ""
        let count = expired.values.reduce(0, &+)
        return "up to \(count) log entries of \(scope)\(others) expired before they were delivered"
    }

    /// Merges the feed position of a later batch, but not its events.
    package mutating func extendProgress(through later: PageBatch) {
        guard let update = later.progress else { return }
        progress.merge(update)
        expired.merge(later.expired, uniquingKeysWith: &+)
        (isCaughtUp, missing) = (later.isCaughtUp, later.missing)
    }

    package mutating func add(_ page: FeedPage) {
        events += page.events
        byteCount += page.events.reduce(0) { $0 + (($1.text ?? $1.base64)?.utf8.count ?? 0) }
        byteCount += page.events.reduce(0) { $0 + Self.hashBytes * ($1.erased?.targets.count ?? 0) }
        progress.merge(page.progress)
        for (scope, count) in page.expired ?? [:] {
            expired[scope, default: 0] &+= UInt64(clamping: count)
        }
        isCaughtUp = page.caughtUp
        missing = page.missing ?? []
    }
}

extension FeedProgressUpdate? {
    /// Makes this update have the effect of itself followed by `later`.
    mutating func merge(_ later: FeedProgressUpdate) {
        guard var merged = take() else { return self = later }
        merged.cursor = later.cursor
        merged.scopes.merge(later.scopes) { $0.merging($1) { _, new in new } }
        self = merged
    }
}
