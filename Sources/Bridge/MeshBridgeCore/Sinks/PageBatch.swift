// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// Pages that arrived while the sink was busy, merged so that they share one commit.
package struct PageBatch: Sendable {
    private static let eventsMax = 1000
    private static let bytesMax = 1 << 20

    package private(set) var events: [FeedEvent] = []
    /// Nil until a page is added.
    package private(set) var progress: FeedProgressUpdate?
    package private(set) var isCaughtUp = false
    /// The partitions that the last page lacked.
    package private(set) var missing: [MissingRange] = []
    private var byteCount = 0

    package init() {}

    /// Whether reading must pause. A batch exceeds the limits by at most one page.
    package var isFull: Bool { events.count >= Self.eventsMax || byteCount >= Self.bytesMax }

    package mutating func add(_ page: FeedPage) {
        events += page.events
        byteCount += page.events.reduce(0) { $0 + (($1.text ?? $1.base64)?.utf8.count ?? 0) }
        progress.merge(page.progress)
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
