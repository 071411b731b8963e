// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// What a database may lack because it is new, restored from a backup or rebuilt.
package struct MissingRecords: Sendable {
    /// Whether peers may hold more of any scope.
    package var isExtentUnknown = false
    /// The scopes that are known to have lost records.
    package var scopes: Set<Scope> = []
    /// The scopes that peers have resent since, although others are still missing.
    package var refilled: Set<Scope> = []
    /// This server's own writes that were not salvaged, and are not known to be at a peer.
    package var ownWrites: [LogName: [ClosedRange<UInt64>]] = [:]

    package init() {}

    /// Whether peers may hold records of a scope that are absent here, or newer ones.
    package func mayAffect(_ scope: Scope) -> Bool {
        (isExtentUnknown || scopes.contains(scope)) && !refilled.contains(scope)
    }

    func includes(_ dot: Dot, in scope: Scope) -> Bool {
        if ownWrites.isEmpty { return false }
        let ranges = ownWrites[LogName(scope: scope, author: dot.author)] ?? []
        return ranges.contains { $0.contains(dot.sequence) }
    }
}
