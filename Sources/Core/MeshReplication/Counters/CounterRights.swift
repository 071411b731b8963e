// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// How much each server may subtract from a bounded counter, which must not fall below zero.
///
/// A server that adds an amount gains that many *rights*, and may transfer them to other servers.
/// All rights add up to the counter's value and no server subtracts more than its own, so the bound
/// holds during any network partition. This is escrow (O'Neil, 1986) as a replicated type (Balegas
/// et al., "Extending Eventually Consistent Cloud Databases for Enforcing Numeric Invariants",
/// 2015).
///
/// The rights are computed from the counter's *cells*, the records in which each server totals its
/// increments and transfers. Dictionaries are keyed by `CounterCell.Transfer.shortID`.
package struct CounterRights: Sendable {
    package struct Holder: Hashable, Sendable {
        package let shortID: UInt64
        package let amount: Int64

        package init(shortID: UInt64, amount: Int64) {
            (self.shortID, self.amount) = (shortID, amount)
        }
    }

    /// Names a permanent successor for each former server, and a stand-in for each absent one.
    private let succession: RightsSuccession
    private let recordedBalances: [UInt64: Int128]
    /// The balances after successors have taken over and `chargeDebts` has run.
    private var balances: [UInt64: Int128]
    /// How much of the other servers' debts each holder covers.
    private var charges: [UInt64: Int128] = [:]

    package init(
        _ cells: [(node: NodeID, cell: CounterCell)], succession: RightsSuccession = .init()
    ) {
        self.succession = succession
        recordedBalances = Self.balances(in: cells)
        balances = Dictionary(
            recordedBalances.map { (succession.successor(of: $0.key), $0.value) },
            uniquingKeysWith: +)
        if succession.chargesDebts { chargeDebts() }
    }

    /// Deducts negative balances (debts) from the positive balances. A server gets into debt by
    /// subtracting with a write that ignores the bound, or by giving away the rights from an
    /// addition that proves to be a duplicate. Servers are charged in order of ID. If the order
    /// depended on balances, a decrement at server A could shift A's charge to server B.
    private mutating func chargeDebts() {
        // Bounded: 128 bits hold the sum of far more amounts than a key has.
        var debt: Int128 = balances.values.reduce(0) { $0 - min(0, $1) }
        guard debt > 0 else { return }
        for (shortID, balance) in balances.sorted(by: { $0.key < $1.key }) where balance > 0 {
            let charge: Int128 = min(debt, balance)
            charges[shortID] = charge
            balances[shortID] = balance - charge
            debt -= charge
        }
    }

    private static func balances(
        in cells: [(node: NodeID, cell: CounterCell)]
    ) -> [UInt64: Int128] {
        var byServer: [UInt64: Int128] = [:]
        var seen: Set<Increment> = []
        // An author is one server in one writer generation. Several cells may hold versions of the
        // author's entry, but the author's total is credited only once.
        for (author, versions) in CounterSum.entriesByAuthor(cells).sorted(by: { $0.key < $1.key })
        {
            // An increment that two servers applied counts once, for the lower author.
            var balance: Int128 = CounterSum.total(of: versions, seen: &seen)
            for (receiver, amount) in Self.transfers(versions) {
                balance -= Int128(amount)
                byServer[receiver, default: 0] += Int128(amount)
            }
            byServer[CounterCell.Transfer.shortID(of: author.node), default: 0] += balance
        }
        // If B undid a duplicate of A's increment and A's copy is now missing, B's copy counts.
        for (node, amount) in Cancellation.amountsToRestore(in: cells) {
            byServer[CounterCell.Transfer.shortID(of: node), default: 0] += amount
        }
        // A claim moves rights from an absent server, `claim.source`, to the server that took over.
        let claimants = Dictionary(grouping: cells.filter { !$0.cell.claims.isEmpty }) { $0.node }
        for (claimant, claimantCells) in claimants {
            for claim in RightsClaim.merged(claimantCells.flatMap { $0.cell.claims }) {
                byServer[claim.source, default: 0] -= Int128(claim.amount)
                byServer[CounterCell.Transfer.shortID(of: claimant), default: 0] += Int128(
                    claim.amount)
            }
        }
        return byServer
    }

    /// A generation's transfers by receiver. Totals only grow, so the greatest is the latest.
    private static func transfers(_ versions: [CounterCell.Entry]) -> [UInt64: Int64] {
        let all: [CounterCell.Transfer] = versions.flatMap(\.transfers)
        return Dictionary(all.map { ($0.receiver, $0.amount) }, uniquingKeysWith: max)
    }

    /// A server's rights: negative if it is in debt, and zero while it is barred from using them.
    package func of(_ node: NodeID) -> Int64 {
        let shortID: UInt64 = CounterCell.Transfer.shortID(of: node)
        return shortID == succession.suspendedServer
            ? 0 : usableAmounts[shortID].map(CounterSum.clamped) ?? 0
    }

    /// The balances after each absent server's own rights (not borrowed ones) go to its stand-in.
    private var usableAmounts: [UInt64: Int128] {
        var usableAmounts: [UInt64: Int128] = balances
        for absent in succession.standIns.keys { usableAmounts[absent] = nil }
        for (absent, standIn) in succession.standIns {
            usableAmounts[standIn, default: 0] += max(0, balances[absent] ?? 0)
        }
        return usableAmounts
    }

    /// The rights that `node` takes over from former and absent servers, by previous holder. When
    /// `node` uses these rights, it records the takeover in a `RightsClaim`.
    package func inherited(by node: NodeID) -> [Holder] {
        let ownID: UInt64 = CounterCell.Transfer.shortID(of: node)
        guard ownID != succession.suspendedServer else { return [] }
        let former = recordedBalances.filter { succession.successors[$0.key] == ownID }
        let absent = balances.filter { succession.standIns[$0.key] == ownID }
        return Self.holders(former) + Self.holders(absent)
    }

    /// Whether a server has ever written the counter or received rights to it.
    func mentions(_ shortID: UInt64) -> Bool { recordedBalances[shortID] != nil }

    /// Returns the extra amount that `giver` must send, because debts will absorb part of the
    /// transfer. `chargeDebts` charges lower IDs first, so a `receiver` with a lower ID takes over
    /// the giver's whole charge. A `receiver` with a higher ID only pays off its own debt.
    package func debtCompensation(from giver: NodeID, to receiver: NodeID) -> Int64 {
        let source: UInt64 = CounterCell.Transfer.shortID(of: giver)
        let target: UInt64 = CounterCell.Transfer.shortID(of: receiver)
        let charge: Int128 = charges[source] ?? 0
        let debt: Int128 = -min(0, balances[target] ?? 0)
        return CounterSum.clamped(target < source ? charge : min(charge, debt))
    }

    /// The servers that have rights which are not set aside, the richest first.
    package var holders: [Holder] { holders(in: .unreserved) }

    /// The servers that can use rights of a pool, the richest first.
    package func holders(in pool: RightsPool) -> [Holder] {
        var amounts: [UInt64: Int128] = [:]
        if pool != .reserved {
            amounts = usableAmounts.filter { $0.value > 0 && !RightsReserve.isAccount($0.key) }
        }
        for reserve in reserves where pool != .unreserved {
            guard let user = succession.user(ofReserve: reserve.shortID) else { continue }
            amounts[user, default: 0] += Int128(reserve.amount)
        }
        return Self.holders(amounts)
    }

    /// How much of a pool a server may use now.
    package func of(_ node: NodeID, in pool: RightsPool) -> Int64 {
        let shortID: UInt64 = CounterCell.Transfer.shortID(of: node)
        if shortID == succession.suspendedServer { return 0 }
        return holders(in: pool).first { $0.shortID == shortID }?.amount ?? 0
    }

    /// The rights that are set aside, by `RightsReserve.account`, the richest first.
    package var reserves: [Holder] {
        Self.holders(balances.filter { RightsReserve.isAccount($0.key) })
    }

    package var reservedAmount: Int64 {
        CounterSum.clamped(reserves.reduce(Int128(0)) { $0 + Int128($1.amount) })
    }

    /// The claims with which `node` takes up to `amount` from the reserves that it may use.
    package func drawing(_ amount: Int64, by node: NodeID) -> [Holder] {
        let ownID: UInt64 = CounterCell.Transfer.shortID(of: node)
        guard ownID != succession.suspendedServer else { return [] }
        var missing: Int64 = amount
        var claims: [Holder] = []
        for reserve in reserves
        where missing > 0 && succession.user(ofReserve: reserve.shortID) == ownID {
            let drawn: Int64 = min(missing, reserve.amount)
            claims.append(Holder(shortID: reserve.shortID, amount: drawn))
            missing -= drawn
        }
        return claims
    }

    private static func holders(_ amounts: [UInt64: Int128]) -> [Holder] {
        amounts.map { Holder(shortID: $0.key, amount: CounterSum.clamped($0.value)) }
            .filter { $0.amount > 0 }
            .sorted { ($1.amount, $0.shortID) < ($0.amount, $1.shortID) }
    }

    /// How much a server with `rights` transfers on request. It gives at least half, so that the
    /// requester's next decrement need not wait.
    package static func transferAmount(requested: Int64, of rights: Int64) -> Int64 {
        max(0, min(rights, max(requested, rights / 2)))
    }
}
