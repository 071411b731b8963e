// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// This node's view of one other node of the mesh.
package struct Member: Sendable {
    /// SWIM's states. Its *dead* is called `away`, because absence is normal and never final.
    package enum State: String, Sendable {
        /// It responds, or a member with first-hand evidence reports so.
        case alive
        /// It failed a probe, and has time to refute that.
        case suspect
        /// It is unreachable, and is retried indefinitely.
        case away
        /// It announced its departure, or another node has taken its name.
        case left
        /// Its certificate was revoked, so its statements are ignored.
        case revoked
    }

    /// A member's position in the hash space that assigns sites to the centre's shards.
    package struct ShardSlots: Sendable {
        let ownSite: UInt16
        let servedSites: ClosedRange<UInt16>

        /// - Parameters:
        ///   - ownSite: the hash slot of its site.
        ///   - servedSites: the slots of the sites that it serves, if it is central; nil for all.
        package init(ownSite: UInt16 = 0, servedSites: ClosedRange<UInt16>? = nil) {
            self.ownSite = ownSite
            self.servedSites = servedSites ?? (UInt16.min...UInt16.max)
        }
    }

    package let node: NodeID
    package let site: String
    package let isCentral: Bool
    let slots: ShardSlots
    /// Its newest signed statement about itself; nil until one arrives.
    package internal(set) var presence: Presence?
    package internal(set) var state: State = .away
    /// When `state` last changed.
    package internal(set) var since: Instant
    /// If the member is away because a link was lost, the time of the last traffic on that link.
    var silentSince: Instant?
    /// Its last known address, without a port.
    package internal(set) var host: String?
    /// The round-trip time of the last direct probe.
    package internal(set) var roundTrip: Duration?
    /// The last sign of life, direct or through a relay.
    package internal(set) var lastHeard: Instant?
    package internal(set) var isLinked: Bool = false
    /// For a member of another site, the linked peers and neighbours that report it as reachable.
    package internal(set) var reachableVia: [NodeID] = []
    /// For a member of another site, whether a ping is unanswered on every known path to it.
    package internal(set) var areAllPathsSilent: Bool = false
    /// Whether its state is frozen, because another node took its name or it was revoked.
    var isStateFrozen: Bool = false
    var versionAtRetirement: Presence.Version = Presence.Version(incarnation: 0, counter: 0)

    init(
        _ node: NodeID, site: String, isCentral: Bool, slots: ShardSlots = ShardSlots(),
        now: Instant
    ) {
        (self.node, self.site, self.isCentral, self.slots) = (node, site, isCentral, slots)
        since = now
    }

    /// The best estimate of when its state began. A failure precedes its detection.
    package var inStateSince: Instant { min(silentSince ?? since, since) }

    package var address: Address? {
        guard let host, let port = presence?.port else { return nil }
        return Address(host: host, port: port)
    }

    /// The address to advertise to others; nil if it is valid only on this network segment.
    var routable: Address? { address.flatMap { $0.isLinkLocal ? nil : $0 } }

    var version: Presence.Version {
        presence?.version ?? Presence.Version(incarnation: 0, counter: 0)
    }

    var isActive: Bool { state == .alive || state == .suspect }

    var claimsAlive: Bool { presence?.status ?? .alive == .alive }

    /// Only a revocation changes the state of a retired member.
    func mayEnter(_ state: State) -> Bool { !isStateFrozen || state == .revoked }

    func wasHeard(within interval: Duration, now: Instant) -> Bool {
        lastHeard.map { now.since($0) < interval } ?? false
    }

    /// Whether the member has left the mesh or was revoked, as opposed to being unreachable.
    package var isFormer: Bool { state == .left || state == .revoked }
}

/// Work that `Membership` asks its owner to do.
package enum MembershipEffect: Sendable {
    case datagram(address: Address, [UInt8])
    /// Ping a member on its link.
    case ping(NodeID)
    /// Send rumours to a member on its link.
    case gossip(NodeID, [Rumour])
    case changed(NodeID, Member.State)
    /// Request the certificate of an unknown node from the linked member that mentioned it.
    case wantCertificate(NodeID, from: NodeID)
    case advertised(NodeID, address: Address)
    /// Dial a suspect that cannot be probed by datagram. Report a failure with `dialFailed`.
    case dial(NodeID)
}
