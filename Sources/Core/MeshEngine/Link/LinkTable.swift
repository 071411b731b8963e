// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshTrust

/// An authenticated connection to a peer. Each protocol keeps its own state under the link's `id`.
struct Link {
    let id: LinkID
    /// The certificate has the peer's current groups, which may differ from those in its ticket.
    fileprivate(set) var peer: LinkMachine.Peer
    fileprivate(set) var origin: LinkOrigin
    let since: Instant
    let isSameSite: Bool
    /// Whether this server's clients may fail over to the peer. It then also needs superseded
    /// records, to recognise their retries.
    let sharesClients: Bool
    /// Whether either end pays for the traffic, which is free within a site.
    fileprivate(set) var isMetered: Bool
    fileprivate(set) var hasSaidGoodbye: Bool = false
    /// Whether the peer is about to leave the mesh for good, so that nobody may hand over to it.
    fileprivate(set) var isDeparting: Bool = false

    var certificate: Certificate { peer.certificate }
    var node: NodeID { peer.certificate.node }
    var site: String { peer.certificate.ticket.site }
    var isCentral: Bool { peer.certificate.ticket.isCentral }
    var isCarried: Bool { origin.carrier != nil }
    /// Whether the transport interleaves scopes and lets control messages overtake them.
    var isMultiplexed: Bool { !isSameSite }
    /// Whether a tunnel may cross this link.
    var canCarry: Bool { !isSameSite && !isCarried }
}

extension LinkMachine.Peer {
    func replicates(_ scope: Scope) -> Bool { certificate.allows(.read, scope) }
}

/// The established links, at most one for each peer, and the scopes that their ends may read.
///
/// A server's groups decide which group scopes it may read. A *fleet change* is an operator's order
/// that can add a site to a group or remove it. The article `FleetChangeFormat` has the rules.
struct LinkTable {
    enum Admission: Equatable {
        case accepted
        /// The new link takes the place of this one, which has been removed and closed.
        case replaces(LinkID)
        case rejected
    }

    /// This server's certificate, with its current groups.
    private(set) var own: Certificate
    private(set) var fleet: FleetState = FleetState()
    private let limits: EngineLimits
    private var links: [LinkID: Link] = [:]
    private var index: LinkIndex = LinkIndex()
    private var strikes: [LinkID: Strikes] = [:]

    init(own: Certificate, limits: EngineLimits) {
        self.own = own
        self.limits = limits
    }

    var count: Int { links.count }
    var isEmpty: Bool { links.isEmpty }
    var isOverLimit: Bool { links.count > limits.links }
    /// The order differs between processes, so no effect may depend on it.
    var unordered: Dictionary<LinkID, Link>.Values { links.values }
    var ids: [LinkID] { links.keys.sorted() }
    var sorted: [Link] { links.values.sorted { $0.id < $1.id } }

    subscript(id: LinkID) -> Link? { links[id] }

    func link(to node: NodeID) -> Link? { index.link(to: node).flatMap { links[$0] } }

    /// Returns the matching links in order of ID.
    func filter(_ isIncluded: (Link) -> Bool) -> [Link] {
        links.values.filter(isIncluded).sorted { $0.id < $1.id }
    }

    /// Like `filter`, for a test that only central servers and those of one site can pass. The cost
    /// does not grow with the fleet.
    func filter(carryingSite site: String, _ isIncluded: (Link) -> Bool) -> [Link] {
        ids(carryingSite: site).compactMap { links[$0] }.filter(isIncluded)
    }

    /// Includes every link that may carry a site's records or reports, in ascending order.
    func ids(carryingSite site: String) -> [LinkID] { index.links(concerning: site) }

    /// Decides whether a new connection may become a link, and closes the one that may not.
    ///
    /// Of two links between the same servers, both ends keep the one that the lower node dialled.
    mutating func makeRoom(
        for id: LinkID, peer: Certificate, origin: LinkOrigin, _ out: inout Output
    ) -> Admission {
        guard links.count < limits.links else {
            out.count(.linkOverLimit)
            out.reject(id, peer: peer, .tooManyLinks)
            return .rejected
        }
        guard let old = link(to: peer.node) else { return .accepted }
        out.count(.linkDuplicate)
        let (isOldOutgoing, isNewOutgoing) = (old.origin.isOutgoing, origin.isOutgoing)
        // A peer that dials again has lost the first link, even if this end has not noticed.
        let isSameDirection: Bool = isOldOutgoing == isNewOutgoing
        let isDialledByLower: Bool = (own.node < old.node) == isNewOutgoing
        let changesPath: Bool = old.isCarried || origin.carrier != nil
        guard isSameDirection || isDialledByLower || changesPath else {
            out.reject(id, peer: old.certificate, .duplicateLink)
            return .rejected
        }
        _ = remove(old.id)
        out.reject(old.id, peer: old.certificate, .duplicateLink)
        return .replaces(old.id)
    }

    mutating func add(
        _ id: LinkID, _ peer: LinkMachine.Peer, origin: LinkOrigin, now: Instant
    ) -> Link {
        let isSameSite: Bool = peer.certificate.ticket.site == own.ticket.site
        var link = Link(
            id: id, peer: peer, origin: origin, since: now, isSameSite: isSameSite,
            sharesClients: peer.certificate.ticket.sharesClients(with: own.ticket),
            isMetered: origin.isMetered && !isSameSite)
        link.peer.certificate = fleet.withCurrentGroups(peer.certificate)
        links[id] = link
        index.add(id, to: link.certificate)
        return link
    }

    mutating func remove(_ id: LinkID) -> Link? {
        guard let link = links.removeValue(forKey: id) else { return nil }
        index.remove(id, to: link.certificate)
        strikes[id] = nil
        return link
    }

    mutating func markMetered(_ link: Link) { links[link.id]?.isMetered = !link.isSameSite }

    /// Marks a peer as not local if it connects from none of its own addresses, as through a NAT.
    mutating func detectNAT(_ link: Link, at addresses: [Address]) {
        let isIncoming: Bool = link.origin.dialled == nil
        guard isIncoming, let host = link.origin.host else { return }
        // Peers never announce loopback or link-local ("%") addresses, so these do not imply a NAT.
        if link.origin.interface == "lo" || host.contains("%") { return }
        if addresses.contains(where: { $0.host == host }) { return }
        links[link.id]?.origin.isLocal = false
    }

    mutating func setDeparting(_ id: LinkID, _ isDeparting: Bool) {
        links[id]?.isDeparting = isDeparting
    }

    mutating func receiveGoodbye(on link: Link, _ out: inout Output) {
        links[link.id]?.hasSaidGoodbye = true
        out.close(link, .goodbye)
    }

    mutating func punish(_ id: LinkID, for fault: PeerFault, now: Instant, _ out: inout Output) {
        guard let link = links[id] else { return }
        switch fault {
        case .violation(let reason, let event):
            out.count(event)
            out.close(link, reason)
        case .forgery(let kind, let cause):
            out.emit(.log(.forgery(from: link.certificate, kind, cause: cause ?? kind.cause), id))
            let count: Int = strikes[id, default: Strikes()].add(now: now)
            if count >= limits.strikes { out.close(link, .repeatedForgery(kind)) }
        }
    }

    /// Merges fleet changes, and updates this server's groups. Call `updateGroups` next.
    ///
    /// - Returns: the previous state, or nil if no change was new.
    mutating func merge(_ changes: FleetState) -> FleetState? {
        let previous: FleetState = fleet
        fleet.merge(changes)
        guard fleet.changes.count > previous.changes.count else { return nil }
        own = fleet.withCurrentGroups(own)
        return previous
    }

    /// Updates the peers' groups, and returns the links whose shared scopes may have changed.
    mutating func updateGroups(since previous: FleetState, onAllLinks: Bool) -> [LinkID] {
        func hasChanged(_ site: String) -> Bool {
            fleet.groupsVersion(of: site) != previous.groupsVersion(of: site)
        }
        let affectsAll: Bool = onAllLinks || hasChanged(own.ticket.site)
        let affected: [Link] = filter { affectsAll || hasChanged($0.site) }
        for link in affected {
            links[link.id]?.peer.certificate = fleet.withCurrentGroups(link.certificate)
        }
        return affected.map(\.id)
    }

    /// Returns a test for the scopes that both ends of a link may have held at some time.
    func everShared(on link: Link) -> @Sendable (Scope) -> Bool {
        let ends: [Certificate] = [own, link.certificate].map { fleet.withPastGroups($0) }
        return { scope in ends.allSatisfy { $0.allows(.read, scope) } }
    }
}
