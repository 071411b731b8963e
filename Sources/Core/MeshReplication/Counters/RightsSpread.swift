// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// Divides a counter's *rights* among a site's servers. Rights are the amount that a server may
/// subtract without asking others: adding 9 at a site of three servers gives each the right to 3.
///
/// The result depends only on the key, the amount and the servers. Two servers that apply the same
/// addition therefore give the same rights to the same receivers.
package struct RightsSpread: Sendable {
    /// Limits how many servers get rights, because each receiver enlarges the counter's records.
    package static let serversMax: Int = 8

    private let servers: [UInt64]
    private let ownID: UInt64

    /// Nothing is spread.
    package init() { (servers, ownID) = ([], 0) }

    init(over servers: [NodeID], by own: NodeID) {
        self.servers = servers.map(CounterCell.Transfer.shortID).sorted()
        ownID = CounterCell.Transfer.shortID(of: own)
    }

    /// An upper bound of the transfers that one addition makes.
    package var receiverCount: Int { min(Self.serversMax, servers.count { $0 != ownID }) }

    /// The servers that decide whether this one holds too much. It is empty outside the site, where
    /// a server gives away all its rights to whichever servers there are.
    var sharers: Set<UInt64> { servers.contains(ownID) ? Set(servers) : [] }

    package func isOutsideSite(_ node: NodeID) -> Bool {
        !servers.isEmpty && !servers.contains(CounterCell.Transfer.shortID(of: node))
    }

    /// Gives each other server its equal part. The key's hash chooses who gets the remainder.
    package func transfers(of amount: Int64, key: RecordKey) -> [CounterCell.Transfer] {
        guard amount > 0, receiverCount > 0 else { return [] }
        let first: Int = Blake2b.hash(key.utf8).array.prefix(2).reduce(0) { $0 << 8 | Int($1) }
        let count: Int = min(servers.count, Self.serversMax)
        let (portion, remainder) = amount.quotientAndRemainder(dividingBy: Int64(count))
        let portions: [CounterCell.Transfer] = (0..<count).map { index in
            CounterCell.Transfer(
                to: servers[(first + index) % servers.count],
                amount: Int64(index) < remainder ? portion + 1 : portion)
        }
        return portions.filter { $0.amount > 0 && $0.receiver != ownID }
    }

    /// Divides the rights that this server holds already.
    ///
    /// If this server is outside the site, it gives away all its rights. Otherwise it gives only to
    /// servers that never had any, so a second call changes nothing.
    package func rebalancing(
        _ spendable: Int64, of rights: CounterRights, key: RecordKey
    ) -> [CounterCell.Transfer] {
        let portions: [CounterCell.Transfer] = transfers(of: spendable, key: key)
        return servers.contains(ownID)
            ? portions.filter { !rights.mentions($0.receiver) } : portions
    }
}
