// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshEngine
package import MeshStore
internal import MeshTrust

extension KnownNode {
    /// What a store keeps of other nodes for the next start: of two with one ticket the one that
    /// was seen first comes first.
    package static func all(in store: Store) -> [KnownNode] {
        let addresses = (try? store.peers.addresses()) ?? [:]
        let farewells = (try? store.peers.departures()) ?? [:]
        let reports = (try? store.peers.reports()) ?? [:]
        let firstUses = (try? store.peers.firstTicketUsers()) ?? [:]
        let (isFirst, isLater) = (0, 1)
        func order(_ card: Certificate) -> (Int, NodeID) {
            (firstUses[card.ticket.serial] == card.node ? isFirst : isLater, card.node)
        }
        let all = Dictionary(grouping: (try? store.certificates.all()) ?? [], by: \.node)
        return ((try? store.certificates.latest()) ?? []).sorted { order($0) < order($1) }.map {
            card in
            // A use that was noted by no earlier program is noted now.
            try? store.peers.recordTicketUse(card)
            return KnownNode(
                card, address: addresses[card.node], farewell: farewells[card.node],
                report: reports[card.node],
                earlier: (all[card.node] ?? []).filter { $0 != card })
        }
    }
}
