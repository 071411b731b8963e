// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshRules

/// A consumer's request to follow the change feed, with the state from which it resumes.
package struct FeedSubscription: Sendable {
    package struct Filter: Sendable {
        let includesScope: @Sendable (Scope) -> Bool
        let includesKey: @Sendable (Scope, RecordKey) -> Bool
        let prefixes: @Sendable (Scope) -> Set<[UInt8]>
        let fingerprint: @Sendable (Scope) -> UInt64

        /// - Parameters:
        ///   - prefixes: Every key that `keys` selects in a scope starts with one of these.
        ///   - fingerprint: Changes whenever `keys` selects other keys of a scope.
        package init(
            scopes: @escaping @Sendable (Scope) -> Bool,
            keys: @escaping @Sendable (Scope, RecordKey) -> Bool = { _, _ in true },
            prefixes: @escaping @Sendable (Scope) -> Set<[UInt8]> = { _ in [[]] },
            fingerprint: @escaping @Sendable (Scope) -> UInt64 = { _ in 0 }
        ) {
            (includesScope, includesKey, self.fingerprint) = (scopes, keys, fingerprint)
            self.prefixes = prefixes
        }
    }

    package static let scopesMax = 200_000

    /// The last cursor that the consumer received.
    package var cursor: PagedCursor?
    /// The progress that it has stored.
    package var scopes: [Scope: ScopeProgress] = [:]
    /// Whether a consumer without progress skips the current records.
    package var skipsExisting = false
    /// Whether every scope is sent again.
    package var wantsReset = false
    /// Whether the consumer can match the hashes of erased keys.
    package var wantsErasures: Bool = false
    /// Whether such a consumer also wants the keys that are erased while it is connected.
    package var wantsErasedKeys: Bool = false
    /// Whether the connection stays open after it has caught up.
    package var follows: Bool = true

    package init() {}
}

/// A position in the feed of one server.
package struct PagedCursor: Sendable {
    let server: UInt64
    let epoch: [UInt8]
    let position: FeedPosition

    init(server: NodeID, epoch: [UInt8], position: FeedPosition) {
        self.server = ProgressText.abbreviation(of: server.array)
        (self.epoch, self.position) = (epoch, position)
    }

    package init?(_ text: String) {
        let parts = text.split(separator: "-", maxSplits: 2, omittingEmptySubsequences: false)
        guard parts.count == 3, let server = ProgressText.decode(parts[0], count: 1)?.first,
            let epoch = Hex.decode(parts[1]), let position = FeedPosition(String(parts[2]))
        else { return nil }
        (self.server, self.epoch, self.position) = (server, epoch, position)
    }

    /// What the consumer stores.
    package var text: String { "\(ProgressText.encode(server))-\(Hex.encode(epoch))-\(position)" }
}
