// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshMembership
internal import MeshTrust

/// Passes a server's LAN addresses through the centre to its neighbours.
///
/// The centre sees only the address of the site's NAT, so servers announce their own. It need not
/// store them: two servers that have not found each other both link with the centre, so the second
/// server's announcement can be forwarded at once to the first.
struct AddressExchange {
    private static let firstPause: Duration = .seconds(10)
    private static let longestPause: Duration = .seconds(900)

    private var ownAddresses: [Address] = []
    private var retry: (at: Instant, pause: Duration)?

    /// Announces again while no neighbour is linked, because the centre may have had no route.
    mutating func repeatIfAlone(
        links: LinkTable, membership: Membership, now: Instant, _ out: inout Output
    ) {
        let ticket: Ticket = links.own.ticket
        // A site server repeats only if its site has other members, and none of them is linked.
        guard !ticket.isCentral, !links.unordered.contains(where: \.isSameSite),
            membership.byNode.values.contains(where: { $0.site == ticket.site && !$0.isFormer })
        else { return retry = nil }
        if let retry {
            guard retry.at <= now else { return }
            for link in links.sorted { announce(to: link, as: links.own, &out) }
        }
        let pause: Duration = retry.map { min($0.pause * 2, Self.longestPause) } ?? Self.firstPause
        retry = (now.advanced(by: pause), pause)
    }

    mutating func update(hosts: [String], port: UInt16, links: LinkTable, _ out: inout Output) {
        let current: [Address] = hosts.compactMap { Address(host: $0, port: port) }
        guard current != ownAddresses else { return }
        ownAddresses = current
        for link in links.sorted { announce(to: link, as: links.own, &out) }
    }

    func announce(to link: Link, as server: Certificate, _ out: inout Output) {
        let isSiteToCentre: Bool = link.isCentral && !link.isSameSite && !server.ticket.isCentral
        guard isSiteToCentre, !ownAddresses.isEmpty else { return }
        let addresses: [Address] = Array(ownAddresses.prefix(LinkMessage.addressesMax))
        out.send(.addresses(server.node, addresses), to: link.id)
    }

    /// Forwards an announcement, and returns the addresses that this server should dial.
    func receive(
        _ addresses: [Address], of node: NodeID, on source: Link, links: LinkTable,
        membership: Membership, _ out: inout Output
    ) -> [Address] {
        let isFirstHop: Bool = source.node == node
        func forward(for site: String? = nil, to isRecipient: (Link) -> Bool) {
            let site: String = site ?? links.own.ticket.site
            for link in links.filter(carryingSite: site, isRecipient) where link.node != node {
                out.send(.addresses(node, addresses), to: link.id)
            }
        }
        if links.own.ticket.isCentral {
            guard isFirstHop || source.isCentral else { return [] }
            let site: String? = membership.site(of: node)
            // Tell the node's site. The first central server also tells its central neighbours.
            forward(for: site) { $0.isCentral ? (isFirstHop && $0.isSameSite) : ($0.site == site) }
            return []
        }
        // A new server's site is unknown until its certificate arrives, so trust the centre then.
        let isNeighbour: Bool =
            membership.site(of: node).map { $0 == links.own.ticket.site } ?? source.isCentral
        guard isNeighbour, source.isCentral || source.isSameSite else { return [] }
        // In a large site, only the server's neighbours in the overlay dial it.
        if source.isCentral, membership.isLargeSite { forward { $0.isSameSite && !$0.isCentral } }
        // A container bridge has the same address on every host, so skip our own addresses.
        return links.link(to: node) == nil ? addresses.filter { !ownAddresses.contains($0) } : []
    }
}
