// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Stores all members except this node, and keeps its indexes consistent with them. A *presence* is
/// a member's signed statement of its status, and the state `away` is SWIM's dead.
struct MemberTable: Sendable {
    let own: NodeID
    let site: String
    private let isCentral: Bool
    private(set) var members: [NodeID: Member] = [:]
    private(set) var linked: Set<NodeID> = []
    /// The members that have a timer running. An away member of another site has none.
    private(set) var suspectOrAway: Set<NodeID> = []
    /// Decides who links with whom, among this node and the alive and suspect members of its site.
    private(set) var overlay: Overlay
    private var byShortID: [ShortID: NodeID] = [:]
    private var bySite: [String: Set<NodeID>] = [:]
    private var central: Set<NodeID> = []
    private var departed: Set<NodeID> = []

    init(own: NodeID, site: String, isCentral: Bool) {
        (self.own, self.site, self.isCentral) = (own, site, isCentral)
        overlay = Overlay(own: own, site: site)
    }

    subscript(node: NodeID) -> Member? { members[node] }

    subscript(short id: ShortID) -> Member? { byShortID[id].flatMap { members[$0] } }

    var sorted: [Member] { members.keys.sorted().compactMap { members[$0] } }

    var summary: Membership.Summary {
        Membership.Summary(neighbours: siteMembers(where: \.isActive), departed: departed)
    }

    /// log₁₀ of the number of members and this node, interpolated linearly between powers of ten
    /// because this module does not import Foundation.
    var log10Count: Double {
        var exponent: Double = 0
        var mantissa = Double(members.count + 1)
        while mantissa >= 10 {
            mantissa /= 10
            exponent += 1
        }
        return exponent + (mantissa - 1) / 9
    }

    func siteMembers(where isIncluded: (Member) -> Bool) -> [NodeID] {
        nodes(ofSite: site).filter { members[$0].map(isIncluded) ?? false }.sorted()
    }

    func nodes(ofSite site: String) -> Set<NodeID> { bySite[site] ?? [] }

    /// Includes every member that is visible to `member` or sees it, in no particular order. For an
    /// edge server, the cost does not grow with the fleet.
    ///
    /// - Parameter member: nil for this node.
    func nodes(concerning member: Member?) -> [NodeID] {
        guard let member, !member.isCentral else { return Array(members.keys) }
        return Array(central.union(nodes(ofSite: member.site)))
    }

    func isSameSite(_ member: Member) -> Bool { member.site == site }

    func isSameSite(_ node: NodeID) -> Bool { members[node]?.site == site }

    func isOverlayNeighbour(_ node: NodeID) -> Bool {
        !overlay.isLargeSite || overlay.isNeighbour(node)
    }

    /// A member is visible to its own site and to the central servers whose shard covers that
    /// site's hash slot. A central server is visible to all.
    ///
    /// - Parameter subject: nil for this node.
    func isVisible(_ subject: Member?, to peer: Member) -> Bool {
        guard let subject else { return isSameSite(peer) || peer.isCentral || isCentral }
        return peer.site == subject.site || subject.isCentral
            || (peer.isCentral && peer.slots.servedSites.contains(subject.slots.ownSite))
    }

    /// The state that a member's current presence implies; nil if it implies none. A member of
    /// another site does not become alive by its presence alone, unless it had left. `isNew` is
    /// true if this node has not seen the presence before.
    func state(of member: Member, after presence: Presence, isNew: Bool) -> Member.State? {
        switch presence.status {
        case .left: .left
        case .stopped: isNew || (!member.isLinked && member.state != .left) ? .away : nil
        case .alive: isNew && (isSameSite(member) || member.state == .left) ? .alive : nil
        }
    }

    /// - Returns: false, without inserting, if another node has the same short ID.
    mutating func insert(_ member: Member) -> Bool {
        let id: ShortID = member.node.short
        guard byShortID[id] == nil, id != own.short else { return false }
        members[member.node] = member
        byShortID[id] = member.node
        bySite[member.site, default: []].insert(member.node)
        if member.isCentral { central.insert(member.node) }
        if isSameSite(member) { suspectOrAway.insert(member.node) }  // A member starts as away.
        return true
    }

    /// Removes a revoked member.
    mutating func remove(_ node: NodeID) {
        guard let member = members.removeValue(forKey: node) else { return }
        byShortID[node.short] = nil
        bySite[member.site]?.remove(node)
        central.remove(node)
        departed.remove(node)
    }

    mutating func setState(_ state: Member.State, of node: NodeID, now: Instant) {
        guard var member = members[node] else { return }
        (member.state, member.since, member.silentSince) = (state, now, nil)
        if state == .revoked { member.isStateFrozen = true }
        members[node] = member
        if state == .left || state == .revoked {
            departed.insert(node)
        } else {
            departed.remove(node)
        }
        if state == .suspect || (state == .away && isSameSite(member)) {
            suspectOrAway.insert(node)
        } else {
            suspectOrAway.remove(node)
        }
        guard isSameSite(member) else { return }
        if member.isActive { overlay.insert(node) } else { overlay.remove(node) }
    }

    /// Freezes the state of a member whose name another node has taken.
    mutating func retire(_ node: NodeID, last: Presence?) {
        if members[node]?.presence == nil { members[node]?.presence = last }
        guard let version = members[node]?.version else { return }
        members[node]?.isStateFrozen = true
        members[node]?.versionAtRetirement = version
    }

    /// Undoes `retire`, and returns whether the member is known to be running.
    mutating func reinstate(_ node: NodeID) -> Bool {
        guard let member = members[node], member.state == .left, member.isStateFrozen else {
            return false
        }
        members[node]?.isStateFrozen = false
        return member.claimsAlive
            && (member.isLinked || member.version > member.versionAtRetirement)
    }

    mutating func link(_ node: NodeID, host: String?, now: Instant) {
        linked.insert(node)
        members[node]?.isLinked = true
        members[node]?.lastHeard = now
        if let host { members[node]?.host = host }
    }

    mutating func unlink(_ node: NodeID) {
        linked.remove(node)
        members[node]?.isLinked = false
    }

    /// Records a sign of life, direct or through a relay.
    ///
    /// - Returns: whether the member should become alive.
    mutating func updateLastHeard(with node: NodeID, now: Instant) -> Bool {
        members[node]?.lastHeard = now
        guard let member = members[node] else { return false }
        return member.claimsAlive && (member.state == .suspect || member.state == .away)
    }

    /// - Returns: whether the member had a different host before.
    @discardableResult mutating func move(_ node: NodeID, to host: String) -> Bool {
        let previous: String? = members[node]?.host
        members[node]?.host = host
        return previous != nil && previous != host
    }

    mutating func setSilentSince(_ nodes: [NodeID], to lastTraffic: Instant?) {
        for node in nodes where members[node]?.state == .away {
            members[node]?.silentSince = lastTraffic
        }
    }

    mutating func setPresence(_ presence: Presence) { members[presence.node]?.presence = presence }

    mutating func setRoundTrip(_ roundTrip: Duration, of node: NodeID) {
        members[node]?.roundTrip = roundTrip
    }

    mutating func setPaths(_ peers: [NodeID], of node: NodeID, areAllSilent: Bool) {
        members[node]?.reachableVia = peers
        members[node]?.areAllPathsSilent = areAllSilent
    }
}
