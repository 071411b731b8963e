// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// For each log, the sequence number up to which a replica covers the source's live records.
package struct BarrierCursors: Sendable {
    package var positions: [Author: UInt64] = [:]
    /// The scope's revision at the source. The positions hold only while it is unchanged.
    package var revision: [UInt8] = []

    package init() {}
}

/// Asks the source's store for a `StatePage`.
package struct PageRequest: Sendable {
    package enum Content: Sendable {
        /// Equal digests are the cheapest proof, so a first probe has nothing else.
        case digest
        case digestAndRecords
        /// The store adds the digest if the page is not the last.
        case records
    }

    package let scope: Scope
    package let cursors: BarrierCursors
    package let content: Content

    package init(_ scope: Scope, after cursors: BarrierCursors, content: Content) {
        self.scope = scope
        self.cursors = cursors
        self.content = content
    }
}

/// What a source knows to be wrong with its own copy of a scope.
package struct CopyCondition: Hashable, Sendable {
    /// False during a first fill, and during the refill after a restore or a rebuild.
    package let isFilled: Bool
    /// Whether it has lost records to corruption that it has not fetched again.
    package let hasHoles: Bool

    package init(isFilled: Bool, hasHoles: Bool) {
        self.isFilled = isFilled
        self.hasHoles = hasHoles
    }
}

/// A listing, and what the source may conclude from each possible reply.
package struct StatePage: Sendable {
    package var listing: ScopeListing
    package let condition: CopyCondition
    /// Where the listing begins. A log without further live records is already at its end here.
    package var start: BarrierCursors = BarrierCursors()
    /// Whether `start` rests on earlier replies.
    package var isContinuation: Bool = false
    /// For each listed log, its cursor once the replica covers it.
    package var ends: [UInt64] = []
    /// Whether the listing has every live record beyond `start`.
    package var isLast: Bool = false
    /// The logs under the listing's digest.
    package var trie: AuthorTrie?

    package init(scope: Scope, condition: CopyCondition) {
        listing = ScopeListing(scope: scope)
        self.condition = condition
    }
}
