// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshDiscovery
internal import MeshLink
internal import MeshMembership
internal import MeshTrust

/// The state behind the choice of who carries a site's links to other sites.
struct GatewayRole {
    private static let noticeInterval: Duration = .seconds(2)

    var uplink: Uplink = Uplink()
    var monitor: GatewayMonitor = GatewayMonitor()
    /// The bytes that have arrived of each release that is being downloaded.
    private(set) var releases: [Digest: UInt64] = [:]
    private var lastNotice: Instant?

    /// The gateway fetches one release after another, so the progress of any counts for all.
    mutating func downloading(_ current: [Digest: UInt64], now: Instant) {
        if current.contains(where: { $0.value > releases[$0.key] ?? $0.value }) {
            for manifest in current.keys { monitor.progressed(.release(manifest), now: now) }
        }
        releases = current
    }

    /// Whether to tell the neighbours now that the WAN link is saturated.
    mutating func isNoticeDue(now: Instant) -> Bool {
        if let lastNotice, now.since(lastNotice) < Self.noticeInterval { return false }
        lastNotice = now
        return true
    }
}

/// Gives `Uplink` and `GatewayMonitor` their inputs, and applies their decisions.
extension Engine {
    /// Records that are younger are in transit, and a slower gateway is not responsive.
    private static let transitTime: Duration = .seconds(2)

    /// Announces this server's uplink, checks the gateway, and closes links that it makes needless.
    mutating func steer(_ now: Instant) {
        if gateway.monitor.isDue(now: now) { checkGateway(now) }
        announceUplink(now)
        keepOnePartition()
        guard isRelieved(now) else { return }
        let home: String = own.ticket.site
        for id in links.filter({ $0.value.site != home }).keys.sorted() { close(id, .otherGateway) }
    }

    mutating func announceUplink(_ now: Instant) {
        let needsLink: Bool = membership.gateway == own.node && hasUplinkAddress
        let state = gateway.uplink.state(hasLink: hasUplink, needsLink: needsLink, now: now)
        membership.declare(wan: state, now: now)
    }

    /// Whether this server neither dials other sites nor keeps links to them.
    func isRelieved(_ now: Instant) -> Bool {
        guard membership.isRelieved, !gateway.monitor.isInTrial else { return false }
        if hasUplink, !isResponsive(membership.gateway, now) { return false }
        if membership.hasPriorityOverGateway, gateway.uplink.mayReclaim(now: now) { return false }
        // If the whole site loses power, only the centre can return a sealed server's key.
        return keeping.own == nil || keeping.isWithCentre
    }

    /// A link that is about to be closed is not worth a round of anti-entropy.
    func mayCompare(_ id: LinkID, _ now: Instant) -> Bool {
        links[id]?.site == own.ticket.site || !isRelieved(now)
    }

    /// Bytes have moved on a link. If they belong to a backlog on the way to or from the centre,
    /// the neighbours are told with an empty confirmation.
    mutating func noteTransfer(on id: LinkID, _ now: Instant) {
        guard !own.ticket.isCentral, let link = links[id], link.peer.certificate.ticket.isCentral,
            link.credit.recordsInFlight > 0 || link.isSyncing || reporting.isBehindCentre
        else { return }
        gateway.monitor.saturated(now: now)
        guard gateway.isNoticeDue(now: now) else { return }
        for (other, link) in links.sorted(by: { $0.key < $1.key })
        where link.site == own.ticket.site && link.peer.wireVersion >= 2 {
            send(other, .delivered([:]))
        }
    }

    // MARK: This server's uplink

    /// Whether only a central server counts as the far end. Another site on the same LAN does
    /// not carry this site's records.
    private var needsCentre: Bool {
        !own.ticket.isCentral
            && dials.known.contains { $0.node.flatMap(membership.member)?.isCentral == true }
    }

    private var hasUplink: Bool {
        let home: String = own.ticket.site
        guard links.values.contains(where: { $0.site != home }) else { return false }
        return own.ticket.isCentral
            || links.values.contains { $0.site != home && $0.peer.certificate.ticket.isCentral }
            || !(needsCentre || hasUnreachedSeed)
    }

    private var hasUnreachedSeed: Bool {
        dials.known.contains {
            $0.node == nil && $0.rung == .seed && $0.lastFailure?.cause != .ownAddress
        }
    }

    private var hasUplinkAddress: Bool {
        let home: String = own.ticket.site
        return dials.known.contains { $0.node.flatMap(membership.site) ?? home != home }
            || hasUnreachedSeed
    }

    // MARK: The gateway

    private mutating func checkGateway(_ now: Instant) {
        if reporting.host.diskCondition != .working { gateway.uplink.storeFailed(now: now) }
        // The centre's queue is long whenever many sites catch up at once.
        if !own.ticket.isCentral { gateway.uplink.checkIngestDelay(now: now) }
        let members: Membership = membership
        let isWorking: Bool = gateway.uplink.isStoreWorking(now: now)
        gateway.monitor.cancelTrial { !isWorking || !members.claimsUplink($0) }

        var observation = GatewayMonitor.Observation(hasUplink: hasUplink)
        // A server whose own store fails receives nothing, whatever the gateway does.
        if isWorking, membership.isRelieved { observation.gateway = membership.gateway }
        observation.hasOtherCentre =
            isWorking && hasUplink && !membership.isRelieved && servingCentres.count > 1
        if observation.gateway != nil || observation.hasOtherCentre || gateway.monitor.isActive {
            observation.demands = demands(through: observation.gateway, now)
            observation.isIndirect = membership.isWide && link(to: membership.gateway) == nil
        }
        var evidence: [NodeID: GatewayMonitor.Evidence] = [:]
        for node in gateway.monitor.bypassed.keys { evidence[node] = self.evidence(of: node, now) }
        for event in gateway.monitor.step(observation, evidence: evidence, now: now) {
            emit(.note(notice(of: event), nil))
        }
        membership.bypass(Set(gateway.monitor.bypassed.keys))
    }

    private func demands(through neighbour: NodeID?, _ now: Instant) -> Set<Demand> {
        var demands: Set<Demand> = Set(gateway.releases.keys.map(Demand.release))
        if let neighbour, !isResponsive(neighbour, now) { demands.insert(.route) }
        if receivesConfirmations, !isCentreUnwritable(now) {
            let logs: [LogName] = reporting.ledger.logs(waiting: Self.transitTime, now: now)
            demands.formUnion(logs.map(Demand.upload))
        }
        demands.formUnion(reporting.lag.missing.keys.map(Demand.download))
        let reports = servingCentres.compactMap { reporting.book.all[$0.node] }
        if !reports.isEmpty, !reports.contains(where: { $0.isFresh(now: now) }) {
            demands.insert(.centreReport)
        }
        return demands
    }

    private var servingCentres: [Certificate] {
        own.ticket.isCentral ? [] : centres.serving(own.ticket.site)
    }

    /// Whether every central server says that it stores nothing. No other route would help then,
    /// and a trial would give the centre a link from every server of the fleet.
    private func isCentreUnwritable(_ now: Instant) -> Bool {
        let entries: [ReportBook.Entry?] = servingCentres.map { reporting.book.all[$0.node] }
        return !entries.isEmpty
            && entries.allSatisfy { entry in
                guard let entry, entry.isFresh(now: now) else { return false }
                return entry.report.content.troubles.contains(where: \.stopsWrites)
            }
    }

    private func isResponsive(_ node: NodeID, _ now: Instant) -> Bool {
        guard own.ticket.isCentral || !membership.isCentreSilent(at: node) else { return false }
        guard let liveness = link(to: node).flatMap({ links[$0]?.liveness }) else {
            return membership.isWide && links.values.contains { $0.site == own.ticket.site }
        }
        return !liveness.isOverdue(tuning, now: now)
            && liveness.roundTrip ?? .zero < Self.transitTime
    }

    private func evidence(of node: NodeID, _ now: Instant) -> GatewayMonitor.Evidence {
        let state: Member.State? = membership.member(node)?.state
        guard state == .alive || state == .suspect else { return .absent }
        guard isResponsive(node, now) else { return .unresponsive }
        guard let entry = reporting.book.all[node], entry.isFresh(now: now), entry.lacked == 0
        else { return .responsive }
        return .inSync(entry.said)
    }

    private func notice(of event: GatewayMonitor.Event) -> Notice {
        func name(_ node: NodeID) -> String { names.name(of: node) ?? node.description }
        switch event {
        case .bypassed(let node, let demand):
            return .gatewayBypassed(name: name(node), reason: demand.description)
        case .restored(let node): return .gatewayRestored(name: name(node))
        }
    }
}
