// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshDiscovery
internal import MeshMembership
internal import MeshTrust

/// Chooses the servers to dial, and the links to give up.
extension Engine {
    /// Dials what is due; other sites only as their gateway, and each of them once.
    mutating func dial(_ now: Instant) {
        guard dials.mayBeDue(now: now) else { return }
        let isRelieved = isRelieved(now)
        let isSearching: Bool = gateway.monitor.isSearching
        let home = own.ticket.site
        let (members, gone) = (membership, revoked)
        let linkedSites = Set(links.values.map(\.site).filter { $0 != home })
        let near = links.values.count { $0.site == home }
        let linked = Set(links.values.map(\.node))
        let isAllowed = partitionFilter(now)
        let due = dials.due(now: now, linked: linked, atMost: limits.dialsAtOnce) { node in
            if gone[node] != nil { return .never }
            let site = members.site(of: node)
            if let site, site != home {
                if members.member(node).map(isAllowed) == false { return .later }
                if isSearching, members.member(node)?.isCentral == true { return .wanted }
                return isRelieved || linkedSites.contains(site) ? .notNow : .wanted
            }
            // Who has few links takes any; the others only their neighbours on the rings.
            if members.isNeighbour(node) || (site == nil && near < tuning.linksWanted) {
                return .wanted
            }
            return .later
        }
        for address in due { emit(.dial(address)) }
    }

    mutating func dialFailed(_ address: Address, _ failure: DialFailure, now: Instant) {
        guard let node = dials.failed(address, failure, now: now) else { return }
        membership.unreachable(node, isHostThere: !failure.cause.isOfPath, now: now)
    }

    /// Closes a link of a large site that its rings do not ask for: a stranger's welcome, or a
    /// neighbour of before. Of two nodes the lower does it, one at a time.
    mutating func trim(_ now: Instant) {
        guard membership.isWide else { return }
        let home = own.ticket.site
        let near = links.filter { $0.value.site == home }
        guard near.count > MembershipSpecification.rings else { return }
        let idle = near.filter { _, link in
            own.node < link.node && now.since(link.since) > tuning.linkRest
                && !link.isSyncing
                && !membership.isNeighbour(link.node)
        }
        if let id = idle.keys.min() { close(id, .noNeighbour) }
    }
}
