// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshMembership
internal import MeshReplication
internal import MeshTrust

/// Keeps the `RightsDirectory`, which lists the servers that can hold rights to decrement bounded
/// counters, up to date with the membership. Each change is also emitted for the store.
///
/// While server A is switched off, nobody can use A's rights. An operator can *release* the rights
/// to another server of the same site, the *heir*. When A returns, this type gives the rights back.
struct RightsHolders {
    /// How long a server that starts waits for a neighbour to link.
    private static let linkTimeout: Duration = .seconds(3)
    /// An idle link of this age counts as in sync, because under load digests may never be equal.
    private static let settlingTime: Duration = .seconds(2)
    private static let syncTimeout: Duration = .seconds(30)

    private(set) var directory: RightsDirectory
    private let own: Certificate
    private var sites: [String: Set<NodeID>]
    private var nodesByShortID: [UInt64: NodeID] = [:]
    private var startedAt: Instant?
    private var previouslyRunning: Set<NodeID> = []

    init(own: Certificate) {
        self.own = own
        directory = RightsDirectory(own: own.node, site: own.ticket.site)
        sites = [own.ticket.site: [own.node]]
    }

    func node(shortID id: UInt64) -> NodeID? { nodesByShortID[id] }

    mutating func memberChanged(
        _ node: NodeID, membership: Membership, names: NameHolders, shardMap: ShardMap,
        _ out: inout Output
    ) {
        guard let member = membership.member(node) else { return }
        nodesByShortID[CounterCell.Transfer.shortID(of: node)] = node
        sites[member.site, default: []].insert(node)
        refresh(member.site, membership: membership, names: names, &out)
        guard member.isCentral, shardMap != directory.shardMap else { return }
        refresh(own.ticket.site, membership: membership, names: names, &out)
        publish(.shardMap(shardMap), &out)
    }

    /// Publishes a site's servers in order of enrolment, which their tickets' serials give.
    private mutating func refresh(
        _ site: String, membership: Membership, names: NameHolders, _ out: inout Output
    ) {
        var bySerial: [(serial: [UInt8], server: RightsDirectory.Server)] = []
        for node in sites[site] ?? [] {
            let server: RightsDirectory.Server
            if node == own.node {
                // This server has been replaced if another has enrolled under its name.
                server = .init(
                    node, names.hasName(node) ? .alive : .former, isCentral: own.ticket.isCentral)
            } else if let member = membership.member(node), member.site == site {
                server = .init(node, Self.state(of: member), isCentral: member.isCentral)
            } else {
                continue
            }
            let serial: [UInt8]? = names.serial(of: node)
            if serial != nil || server.state == .former { bySerial.append((serial ?? [], server)) }
        }
        bySerial.sort {
            $0.serial == $1.serial
                ? $0.server.node < $1.server.node : $0.serial.lexicographicallyPrecedes($1.serial)
        }
        let servers: [RightsDirectory.Server] = bySerial.map(\.server)
        if servers != directory.servers(of: site) { publish(.site(site, servers), &out) }
    }

    private static func state(of member: Member) -> RightsDirectory.Server.State {
        switch member.state {
        case .alive: .alive
        case .suspect: .suspect
        case .away: member.isLinked ? .suspect : .unreachable(since: member.inStateSince)
        case .left, .revoked: .former
        }
    }

    mutating func apply(_ update: RightsDirectory.Update) { directory.apply(update) }

    /// Lets a server that has started or returned use its rights again. The server must first sync
    /// with its neighbours (the rest of its site), to learn how much the heir has subtracted.
    mutating func tick(
        links: LinkTable, replicator: inout Replicator, now: Instant, _ out: inout Output
    ) {
        syncIfNeighbourDied(links: links, replicator: &replicator)
        func isInSync(_ link: Link) -> Bool {
            Self.isInSync(link, replicator: replicator, now: now)
        }
        // If we are in sync with both the returned server and the heir, the returned server has the
        // heir's records. We then restore the rights ourselves, as the heir's version may be too
        // old to do so.
        func isInSyncWithHeir() -> Bool {
            guard let heir = directory.heir, heir.node != own.node else { return true }
            return heir.state == .alive && links.link(to: heir.node).map(isInSync) == true
        }
        for node in directory.released.sorted() where isInSyncWithHeir() {
            if let link = links.link(to: node), isInSync(link) {
                out.request(.restoreRights(node))
            }
        }
        guard directory.isStarting else { return }
        let uptime: Duration = now.since(startedAt ?? now)
        startedAt = startedAt ?? now
        let isSyncedWithSite: Bool = directory.servers(of: own.ticket.site).allSatisfy { server in
            if server.node == own.node || server.state == .former { return true }
            return links.link(to: server.node).map(isInSync) ?? (uptime >= Self.linkTimeout)
        }
        if isSyncedWithSite || uptime >= Self.syncTimeout { publish(.starting(false), &out) }
    }

    static func isInSync(_ link: Link, replicator: Replicator, now: Instant) -> Bool {
        if let equalAt = replicator.progress.lastInSync(link.node), equalAt >= link.since {
            return true
        }
        return now.since(link.since) >= settlingTime && replicator.isIdleAfterRound(link.id)
    }

    /// A server that dies may have sent its last decrements to only one neighbour. An operator
    /// might release the dead server's rights before the next regular sync. If we are the likely
    /// heir, we therefore sync with every neighbour at once.
    private mutating func syncIfNeighbourDied(links: LinkTable, replicator: inout Replicator) {
        let running: [NodeID] = directory.servers(of: own.ticket.site)
            .filter { $0.state != .former && !$0.isUnreachable }.map(\.node)
        defer { previouslyRunning = Set(running) }
        guard running.first == own.node, !previouslyRunning.isSubset(of: running) else { return }
        for link in links.filter(\.isSameSite) { replicator.requestRound(link.id) }
    }

    mutating func publish(_ update: RightsDirectory.Update, _ out: inout Output) {
        directory.apply(update)
        out.emit(.rightsChanged(update))
    }
}
