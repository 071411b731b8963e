// SPDX-License-Identifier: Apache-2.0

/// Says which servers use the `CounterRights` of others in one scope. `RightsDirectory` derives it.
///
/// Servers are identified by `CounterCell.Transfer.shortID`.
package struct RightsSuccession: Hashable, Sendable {
    /// The successor of each server that was replaced or revoked, or has left.
    var successors: [UInt64: UInt64] = [:]
    /// The user of each share that was handed over, or that an operator has released.
    var heirs: [UInt64: UInt64] = [:]
    /// This server, while it has to learn which of its rights an heir has claimed.
    var suspended: UInt64?
    /// Whether negative balances are charged to the holders. That needs them all to know the same
    /// successors, which only the servers of one site and its centre do.
    var chargesDebts: Bool = false

    /// Every server keeps its rights.
    package init() {}

    /// How many servers' rights another one uses.
    package var count: Int { successors.count + heirs.count }

    /// The same succession, but with every share at its owner.
    package var withoutHeirs: RightsSuccession {
        var succession: RightsSuccession = self
        succession.heirs = [:]
        return succession
    }

    func successor(of shortID: UInt64) -> UInt64 { successors[shortID] ?? shortID }

    /// The server that uses a server's rights now.
    package func holder(of shortID: UInt64) -> UInt64 {
        let present: UInt64 = successor(of: shortID)
        return heirs[present] ?? present
    }
}
