// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshMembership

/// Makes a new or restored server fill from a neighbour, if its site has one with an uplink.
///
/// Such a server usually links with the centre first, and learns only from there whether it has
/// neighbours. A round on that link would fetch everything over the WAN.
struct FillSource {
    enum Phase {
        /// Links with the centre begin no round, and are not announced.
        case searching
        /// This server ranks last in the election, and so relies on the gateway.
        case fillingFromNeighbour
        case over
    }

    /// How long a neighbour may take to appear, plus some round trips to the centre.
    private static let searchTime: Duration = .seconds(5)
    private static let searchRoundTrips: Int = 8

    private(set) var phase: Phase

    init(isNeeded: Bool) { phase = isNeeded ? .searching : .over }

    /// - Parameters:
    ///   - awaitsCertificates: whether a link's peer has named servers that are still unknown.
    ///   - hasFinishedRound: whether anti-entropy on a link has nothing left to transfer.
    mutating func update(
        links: LinkTable, keepAlive: KeepAlive, membership: Membership, now: Instant,
        awaitsCertificates: (LinkID) -> Bool, hasFinishedRound: (LinkID) -> Bool
    ) {
        let sources: [NodeID] = membership.neighboursWithUplink
        let neighbours: [Link] = links.filter { link in
            link.isSameSite && (sources.contains(link.node) || membership.isLargeSite)
        }
        if !sources.isEmpty, !neighbours.isEmpty {
            phase =
                neighbours.map(\.id).contains(where: hasFinishedRound)
                ? .over : .fillingFromNeighbour
            return
        }
        let hasSearched: Bool = links.unordered.contains { link in
            guard link.isCentral else { return false }
            // The centre gossips a site's members before it answers the first ping.
            let roundTrip: Duration? = keepAlive[link.id]?.roundTrip
            let timeout: Duration = Self.searchTime + (roundTrip ?? .zero) * Self.searchRoundTrips
            return now.since(link.since) > timeout
                || (sources.isEmpty && roundTrip != nil && !awaitsCertificates(link.id))
        }
        phase = hasSearched ? .over : .searching
    }

    func holdsBack(_ link: Link) -> Bool {
        phase == .searching && link.isCentral && !link.isSameSite
    }
}
