// SPDX-License-Identifier: Apache-2.0

/// Says who takes over an absent server's rights in one scope. Rights are the amount that a server
/// may subtract from a bounded counter without asking the others.
///
/// `RightsDirectory` derives it. Servers are identified by `CounterCell.Transfer.shortID`.
package struct RightsSuccession: Hashable, Sendable {
    /// The permanent successor of each server that was replaced or revoked, or has left.
    var successors: [UInt64: UInt64] = [:]
    /// The temporary stand-in for each server that has lent out its rights, or that an operator has
    /// declared absent.
    var standIns: [UInt64: UInt64] = [:]
    /// This server's ID while it must not use its rights, because a stand-in may have claimed them
    /// or because its database may lack decrements.
    var suspendedServer: UInt64?
    /// Whether negative balances are deducted from other servers' rights. That is safe only for a
    /// site's own counters, where all servers know the same successors.
    var chargesDebts: Bool = false
    /// The server of each `RightsReserve`. It is empty at the counter's site, which may use none.
    var reserveOwners: [UInt64: UInt64] = [:]

    /// Every server keeps its rights.
    package init() {}

    /// The number of servers whose rights another server uses.
    package var count: Int { successors.count + standIns.count }

    package var usesReserves: Bool { !reserveOwners.isEmpty }

    func user(ofReserve account: UInt64) -> UInt64? {
        reserveOwners[account].map { currentHolder(of: $0) }
    }

    package var withoutStandIns: RightsSuccession {
        var succession: RightsSuccession = self
        succession.standIns = [:]
        return succession
    }

    func successor(of shortID: UInt64) -> UInt64 { successors[shortID] ?? shortID }

    package func currentHolder(of shortID: UInt64) -> UInt64 {
        let present: UInt64 = successor(of: shortID)
        return standIns[present] ?? present
    }
}
