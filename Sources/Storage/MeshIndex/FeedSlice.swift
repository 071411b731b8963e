// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshRules
internal import MeshStore

/// Reads one namespace's changes from the feed, and tracks how far that brings each index.
struct FeedSlice {
    let namespace: String
    /// The position of every index, once the changes that were read have been applied.
    private(set) var positions: [String: FeedPosition]
    /// Whether the last step left no change of the namespace unread.
    private(set) var isExhausted: Bool = false

    init(of namespace: String, from positions: [String: FeedPosition]) {
        self.namespace = namespace
        self.positions = positions
    }

    /// Throws `IndexFile.Outdated` if the feed has forgotten removals that an index needs.
    mutating func step(in store: any IndexSource) throws -> [StoredChange] {
        let namespace: String = namespace
        let end: FeedPosition = store.lastPosition
        let start: FeedPosition = store.skipUnchanged(namespace, after: positions[namespace] ?? end)
        let page = try store.changes(after: start, limit: IndexQueue.recordsPerStep) {
            $0.namespace == namespace
        }
        for (scope, horizon) in store.horizons(past: start) {
            if horizon > positions[scope.namespace] ?? .end { throw IndexFile.Outdated() }
        }
        let isEmpty: Bool = page.position == start
        isExhausted = isEmpty || !store.hasChanged(namespace, after: page.position)
        // The page may include changes after `end`, for which the store's caches may still be
        // stale. The next step applies those again, and so notifies live queries again.
        let reached: FeedPosition = isEmpty ? end : min(page.position, end)
        positions[namespace] = max(start, reached)
        // After a start and on a standby, only the page tells which other indexes can skip it.
        let changed: Set<String> = Set(page.changes.lazy.map(\.scope.namespace))
        for (other, position) in positions where position >= start && !changed.contains(other) {
            positions[other] = max(position, reached)
        }
        return page.changes.filter { $0.scope.namespace == namespace }
    }
}

extension IndexSource {
    func hasChanged(_ namespace: String, after position: FeedPosition) -> Bool {
        let end: FeedPosition = lastPosition
        return skipUnchanged(namespace, after: position) < end
    }
}
