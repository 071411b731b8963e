// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// How much each server may take from a counter that is not to fall below nothing.
///
/// Who adds may take as much, and may give some of that to another server. No server takes more
/// than it may, so all together never take more than there is, whoever is cut off from whom. The
/// rights of all servers add up to the value. (Escrow: O'Neil, 1986; as a replicated type: Balegas
/// et al., "Extending Eventually Consistent Cloud Databases for Enforcing Numeric Invariants",
/// 2015.)
package struct CounterRights: Sendable {
    /// A server with what it may take.
    package struct Holder: Hashable, Sendable {
        /// The server, as cells name it.
        package let name: UInt64
        /// How much.
        package let amount: Int64

        /// Names a holder.
        package init(name: UInt64, amount: Int64) { (self.name, self.amount) = (name, amount) }
    }

    private var amounts: [UInt64: Int128] = [:]

    /// Finds the rights that cells show.
    package init(
        _ cells: [(node: NodeID, cell: CounterCell)], succession: RightsSuccession = .init()
    ) {
        var named: Set<Increment> = []
        for (author, states) in CounterSum.states(cells).sorted(by: { $0.key < $1.key }) {
            var own: Int128 = 0
            for state in states.count == 1 ? states : CounterCell.union(states) {
                own += Int128(state.total)
            }
            // What two servers took under one name counts once, and is the first one's.
            for one in Set(states.flatMap(\.named)) where !named.insert(one).inserted {
                own -= Int128(one.amount)
            }
            for (receiver, amount) in Self.transfers(states) {
                own -= Int128(amount)
                amounts[receiver, default: 0] += Int128(amount)
            }
            amounts[CounterCell.Transfer.name(of: author.node), default: 0] += own
        }
        for (node, amount) in Cancellation.unwitnessed(in: cells) {
            amounts[CounterCell.Transfer.name(of: node), default: 0] += amount
        }
        amounts = Dictionary(
            amounts.map { (succession.holder(of: $0.key), $0.value) }, uniquingKeysWith: +)
    }

    /// What a life has given, by any of its states: each goes on from the one before.
    private static func transfers(_ states: [CounterCell.Entry]) -> [UInt64: Int64] {
        states.reduce(into: [:]) { all, state in
            for transfer in state.transfers {
                all[transfer.receiver] = max(all[transfer.receiver] ?? 0, transfer.amount)
            }
        }
    }

    /// How much a server may take; less than nothing where it took more, as one can that does not
    /// ask for a floor.
    package func of(_ node: NodeID) -> Int64 {
        amounts[CounterCell.Transfer.name(of: node)].map(Self.clamped) ?? 0
    }

    private static func clamped(_ amount: Int128) -> Int64 {
        let most = Int128(CounterSpecification.amountMax)
        return Int64(max(-most, min(most, amount)))
    }

    /// Who may take something, whoever may take most first.
    package var holders: [Holder] {
        amounts.map { Holder(name: $0.key, amount: Self.clamped($0.value)) }
            .filter { $0.amount > 0 }
            .sorted { ($1.amount, $0.name) < ($0.amount, $1.name) }
    }

    /// How much a server gives that is asked for rights: what is wanted, or half of what it has, so
    /// that the next customer there need not wait.
    ///
    /// - Parameter rights: what it has.
    package static func gift(wanted: Int64, of rights: Int64) -> Int64 {
        max(0, min(rights, max(wanted, rights / 2)))
    }
}
