// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshMembership
internal import MeshTrust

/// Decides when this server reaches the centre through a *carrier*, a server of another site.
///
/// A carried server announces no uplink, so all servers of its site keep dialling the centre. It
/// still outranks those whose dials fail, and thus is their gateway until one of them succeeds.
struct CarrierChoice {
    /// The site's own line gets this long to work. It is less than `Uplink` allows a gateway, or
    /// the role would pass through every server of the site before one opens a tunnel.
    private static let startDelay: Duration = .seconds(2)
    /// A neighbour that becomes the gateway gets this long to link, so that it leaves no gap.
    private static let stopDelay: Duration = .seconds(5)
    private static let pauseMax: Duration = .seconds(8)

    private var tunnel: TunnelID?
    private var isNeeded: Bool = false
    private var changedAt: Instant = Instant(nanoseconds: 0)
    /// When each candidate was last tried, and how long after that it may be tried again.
    private var attempts: [LinkID: (at: Instant, pause: Duration)] = [:]

    mutating func remove(_ id: LinkID) { attempts[id] = nil }

    mutating func tick(
        _ tunnels: inout Tunnels, links: LinkTable, keepAlive: KeepAlive, membership: Membership,
        now: Instant, _ out: inout Output
    ) {
        guard !links.own.ticket.isCentral else { return }
        let hasOwnLink: Bool = links.unordered.contains { $0.isCentral && !$0.isCarried }
        if isNeeded != (!hasOwnLink && Self.actsForSite(membership)) {
            isNeeded.toggle()
            changedAt = now
        }
        if let tunnel, tunnels.isOpen(tunnel) {
            let isReplaced: Bool = !isNeeded && now.since(changedAt) >= Self.stopDelay
            if hasOwnLink || isReplaced { tunnels.close(tunnel, &out) }
            return
        }
        guard isNeeded else { return attempts = [:] }
        guard now.since(changedAt) >= Self.startDelay,
            let carrier = nextCarrier(links: links, keepAlive: keepAlive, now: now)
        else { return }
        let pause: Duration? = attempts[carrier.id].map { min($0.pause * 2, Self.pauseMax) }
        attempts[carrier.id] = (now, pause ?? .seconds(1))
        tunnel = tunnels.open(through: carrier, from: links.own.ticket.site, &out)
    }

    /// Whether no neighbour has an uplink, and no other is better placed to find a carrier.
    private static func actsForSite(_ membership: Membership) -> Bool {
        let gateway: NodeID = membership.gateway
        return membership.neighboursWithUplink.isEmpty
            && (gateway == membership.presence.node
                || membership.member(gateway)?.presence?.wan == .broken)
    }

    /// Candidates take turns, so one that refuses or drops everything does not hide the others.
    private func nextCarrier(links: LinkTable, keepAlive: KeepAlive, now: Instant) -> Link? {
        let due: [Link] = links.filter { link in
            link.canCarry && !link.isCentral && !keepAlive.isOverdue(link.id, now: now)
                && attempts[link.id].map { now.since($0.at) >= $0.pause } ?? true
        }
        let never = Instant(nanoseconds: .min)
        return due.min { attempts[$0.id]?.at ?? never < attempts[$1.id]?.at ?? never }
    }
}
