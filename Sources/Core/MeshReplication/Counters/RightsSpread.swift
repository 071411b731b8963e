// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// Divides the rights to decrement a site's counters among its servers, so each can sell alone.
///
/// The shares depend only on the key, the amount and the servers. Two servers that apply the same
/// addition therefore give the same rights to the same receivers.
package struct RightsSpread: Sendable {
    /// A counter is spread over at most this many servers, because each enlarges its cells.
    package static let serversMax: Int = 8

    private let servers: [UInt64]
    private let own: UInt64

    /// Nothing is spread.
    package init() { (servers, own) = ([], 0) }

    init(over servers: [NodeID], by own: NodeID) {
        self.servers = servers.map(CounterCell.Transfer.shortID).sorted()
        self.own = CounterCell.Transfer.shortID(of: own)
    }

    /// An upper bound of the transfers that one addition makes.
    package var receiverCount: Int { min(Self.serversMax, servers.count { $0 != own }) }

    /// Whether the counters belong to a site of which a server is no part.
    package func excludes(_ node: NodeID) -> Bool {
        !servers.isEmpty && !servers.contains(CounterCell.Transfer.shortID(of: node))
    }

    /// The other servers' equal shares. The key's hash chooses who gets the remainder.
    package func transfers(of amount: Int64, key: RecordKey) -> [CounterCell.Transfer] {
        guard amount > 0, receiverCount > 0 else { return [] }
        let first: Int = Blake2b.hash(key.utf8).array.prefix(2).reduce(0) { $0 << 8 | Int($1) }
        let count: Int = min(servers.count, Self.serversMax)
        let (share, remainder) = amount.quotientAndRemainder(dividingBy: Int64(count))
        let shares: [CounterCell.Transfer] = (0..<count).map { index in
            CounterCell.Transfer(
                to: servers[(first + index) % servers.count],
                amount: Int64(index) < remainder ? share + 1 : share)
        }
        return shares.filter { $0.amount > 0 && $0.receiver != own }
    }

    /// Divides the rights that this server holds already.
    ///
    /// A server outside the site gives all of them. One inside gives only to servers that never had
    /// any, so repeating this changes nothing.
    package func rebalancing(
        _ spendable: Int64, of rights: CounterRights, key: RecordKey
    ) -> [CounterCell.Transfer] {
        let shares: [CounterCell.Transfer] = transfers(of: spendable, key: key)
        return servers.contains(own) ? shares.filter { !rights.mentions($0.receiver) } : shares
    }
}
