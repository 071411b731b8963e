// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshMembership
internal import MeshReplication
internal import MeshTrust

/// Routes a request for *rights*, the amount that a server may subtract from a bounded counter, to
/// the server that holds them. It travels through this site's gateway (the server with the WAN
/// link), across the shards of the centre, and into the holder's site.
struct RightsRoutes {
    let links: LinkTable
    let membership: Membership

    /// - Parameters:
    ///   - holder: nil if unknown. An edge server does not know the servers of other edge sites.
    ///   - source: the link on which the request arrived; nil if it is this server's own.
    func nextHops(to holder: NodeID?, from source: Link? = nil) -> [Link] {
        if let direct = holder.flatMap(links.link) { return [direct] }
        let member: Member? = holder.flatMap(membership.member)
        func others(of site: String? = nil, _ isIncluded: (Link) -> Bool) -> [Link] {
            links.filter(carryingSite: site ?? links.own.ticket.site) {
                $0.id != source?.id && isIncluded($0)
            }
        }
        if let member, member.site == links.own.ticket.site {
            return member.state == .alive ? others(\.isSameSite) : []
        }
        let intoSite: [Link] = others(of: member?.site) { $0.site == member?.site }
        if !intoSite.isEmpty { return intoSite }
        // Central servers all link with each other, so one hop between them is enough.
        if source?.isCentral == true { return [] }
        let centres: [Link] = others(\.isCentral)
        if links.own.ticket.isCentral || !centres.isEmpty { return centres }
        let gateways: [Link] = others {
            $0.isSameSite && CentreReach.isRoute($0.node, in: membership)
        }
        return gateways.isEmpty && membership.isLargeSite ? others(\.isSameSite) : gateways
    }

    /// Returns nil if there is no route.
    func distance(to holder: NodeID?) -> RightsSearch.Distance? {
        if nextHops(to: holder).isEmpty { return nil }
        return holder.flatMap(membership.site) == links.own.ticket.site ? .near : .far
    }
}
