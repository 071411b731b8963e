// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshRules

/// The end of the change feed, and the position of each namespace's last change.
struct FeedTail {
    private static let namespacesMax = 4096

    private(set) var position: FeedPosition
    /// The assumed position of the last change for a namespace that is not in `changes`.
    private var defaultLastChange: FeedPosition
    private var changes: [String: FeedPosition] = [:]

    init(at position: FeedPosition) { (self.position, defaultLastChange) = (position, position) }

    func lastChange(in namespace: String) -> FeedPosition {
        changes[namespace] ?? defaultLastChange
    }

    mutating func advance(to end: FeedPosition, touching touched: TouchedKeys) -> FeedUpdate {
        let before: FeedPosition = position
        position = max(position, end)
        for scope in touched.scopes { changes[scope.namespace] = position }
        if touched.areUnknown || changes.count > Self.namespacesMax {
            (changes, defaultLastChange) = ([:], position)
        }
        return FeedUpdate(after: before, through: position, touched: touched)
    }
}
