// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshDiscovery
internal import MeshLink
package import MeshMembership
internal import MeshTrust

/// How much a store holds, and what is wrong with it.
package struct Holdings: Sendable {
    /// How many records of each scope are known, the superseded among them.
    package var known: [Scope: UInt64] = [:]
    /// Places whose records have rotted, and wait to be fetched again.
    package var damaged = 0
    /// How often rot was met since the start.
    package var damageMet = 0
    /// Whether the last write failed for want of room.
    package var isDiskFull = false

    /// Holds nothing.
    package init() {}
}

/// What a server says of itself comes from here, and what others say of themselves goes there.
struct Reporting {
    var book: ReportBook
    var host = HostState() {
        didSet { if host.diskCondition != oldValue.diskCondition { isHostUnreported = true } }
    }
    /// Whether the disk's condition has changed since the last report.
    var isHostUnreported = false
    /// The store's latest answer, which a report repeats while the disk gives no newer one.
    var store: (holdings: Holdings, isDamaged: Bool)?
    /// When the TLS certificate expires, in seconds since 1970.
    var certificateExpiry: UInt64?
    var blocked = BlockedNeighbours()
    /// When a beacon was heard that another process sent under this node's key.
    var twinHeard: Instant?
    var ledger = DeliveryLedger()
    var polling = DeliveryPolling()
    var lag = LagWatch()
    /// Whether a central server reported more records than this one held at the last count.
    var isBehindCentre: Bool = false
}

/// What servers say of themselves: spoken, heard and passed on. The article `ServerReports`.
extension Engine {
    /// A disk with less room than a twentieth has little.
    private static let lowDiskPart: UInt64 = 20
    /// For how long a beacon of a copy says that it runs: a few of them may get lost.
    private static let twinMemory = Duration.seconds(60)
    /// Dials in a row that a seed leaves unanswered before that is called a fault.
    package static let seedFailuresMax = 3

    // MARK: Speaking

    /// Asks the store for its counts. A sick disk may never answer, so its report does not wait.
    mutating func tickReports(_ now: Instant) {
        let isDue = reporting.book.isLookDue(now: now)
        if isDue { emit(.look) }
        if reporting.isHostUnreported || (isDue && reporting.host.diskCondition != .working) {
            publishReport(now)
        }
    }

    mutating func looked(_ holdings: Holdings, _ now: Instant) {
        if holdings.isDiskFull { gateway.uplink.storeFailed(now: now) }
        reporting.book.look(holdings.known, now: now)
        if let effect = takeUnsaved(now: now) { emit(effect) }
        let home: String = own.ticket.site
        let central: [Scope: UInt64] = reportedCounts(now, by: \.isCentral)
        let reported = central.merging(reportedCounts(now) { $0.site == home }) { max($0, $1) }
        reporting.isBehindCentre = central.contains { $0.value > holdings.known[$0.key] ?? 0 }
        reporting.lag.observe(own: holdings.known, reported: reported, now: now)
        let isDamaged = mendDamage(holdings, now)
        reporting.store = (holdings, isDamaged)
        publishReport(now)
    }

    private mutating func publishReport(_ now: Instant) {
        let holdings = reporting.store?.holdings ?? Holdings()
        let unlinked = unlinkedNeighbours
        var content = ServerReport.Content()
        content.blockedNeighbour = reporting.blocked.observe(unlinked, now: now)?.short
        content.certificateExpiry = reporting.certificateExpiry
        content.unsent = unsent(now: now).map { PendingRecords(sum: $0.values) }
        content.program = reporting.host.program
        content.wireVersion = LinkSpecification.versions.upperBound
        content.disk = reporting.host.disk
        content.troubles = (hostTroubles(now) + meshTroubles(content, now)).sorted()
        // Of very many scopes those of other sites go first: each site knows its own.
        let home = Audience.site(own.ticket.site)
        let named = holdings.known.keys.sorted().filter { scope in
            if case .site = scope.audience { return scope.audience == home }
            return !fleet.withdraws(scope, from: own.ticket)
        }.prefix(ServerReport.scopesMax - ServerReport.reservedScopes)
        content.known = holdings.known.filter { named.contains($0.key) }
        content.isWhole =
            reporting.store != nil
            && content.known.count
                == holdings.known.keys.count { !fleet.withdraws($0, from: own.ticket) }
        let incarnation = membership.presence.version.incarnation
        if let report = reporting.book.speak(
            content, as: membership.identity, incarnation: incarnation,
            isWide: membership.isWide, now: now)
        {
            pass(report, from: nil, now)
        }
        if reporting.book.own?.report.content.troubles == content.troubles {
            reporting.isHostUnreported = false
        }
    }

    private func hostTroubles(_ now: Instant) -> [ServerReport.Trouble] {
        var troubles: [ServerReport.Trouble] = []
        switch reporting.host.diskCondition {
        case .working: break
        case .stalled: troubles.append(.diskStalled)
        case .readOnly: troubles.append(.diskReadOnly)
        }
        if reporting.store?.holdings.isDiskFull == true {
            troubles.append(.diskFull)
        } else if let disk = reporting.host.disk, disk.free < disk.total / Self.lowDiskPart {
            troubles.append(.diskLow)
        }
        if reporting.host.lacksDescriptors { troubles.append(.noDescriptors) }
        if reporting.store?.isDamaged == true { troubles.append(.damaged) }
        if clockError != nil { troubles.append(.clockWrong) }
        if let expiry = reporting.certificateExpiry, let wall = clock.wall(now: now) {
            // Clients judge the certificate by their own clocks, so a wrong one here is corrected.
            let time = Duration.milliseconds(wall) + (clockError ?? .zero)
            let left = Duration.seconds(expiry) - time
            if left < ReportTuning.certificateWarning {
                troubles.append(left < .zero ? .certificateExpired : .certificateExpiring)
            }
        }
        return troubles
    }

    private func meshTroubles(
        _ content: ServerReport.Content, _ now: Instant
    ) -> [ServerReport.Trouble] {
        var troubles: [ServerReport.Trouble] = []
        if hasTwin(now) { troubles.append(.copied) }
        if content.unsent?.isStalled == true { troubles.append(.unsent) }
        if missing.values.contains(where: \.isStalled) { troubles.append(.behind) }
        if content.blockedNeighbour != nil { troubles.append(.linkBlocked) }
        let isSilent = dials.known.contains {
            $0.rung == .seed && $0.failures >= Self.seedFailuresMax
        }
        // A server that leaves the WAN to its gateway does not learn that a seed answers again.
        if isSilent, membership.gateway == own.node,
            centreReach(now: now).needsSeed(
                isCentral: own.ticket.isCentral, isLinked: !links.isEmpty)
        {
            troubles.append(.seedSilent)
        }
        return troubles
    }

    /// Servers of this site that are alive and should be linked, but cannot be dialled.
    private var unlinkedNeighbours: [NodeID] {
        let failed: [DialPlan.Target] = dials.known.filter { $0.lastFailure?.cause == .unreachable }
        guard !failed.isEmpty else { return [] }
        return membership.roll.neighbours.filter { node in
            guard let member = membership.member(node), member.state == .alive, !member.isLinked,
                membership.isNeighbour(node)
            else { return false }
            // A seed has no known server if that server always dialled first.
            return failed.contains { $0.node == node || $0.address == member.address }
        }
    }

    /// The effect that stores new reports and confirmations for the next start, if any are due.
    package mutating func takeUnsaved(now: Instant, isStopping: Bool = false) -> Effect? {
        let reports = reporting.book.takeUnkept(now: now, isStopping: isStopping).map { entry in
            (entry.report.node, entry.report.encoded, now.since(entry.said))
        }
        let delivered = reporting.ledger.takeUnsaved()
        if reports.isEmpty, delivered.isEmpty { return nil }
        return .keepReports(reports, delivered: delivered)
    }

    /// User records that neighbours or the centre report and this server lacks, by scope.
    package var missing: [Scope: PendingRecords] {
        reporting.lag.missing.filter { !$0.key.isOfMesh }
    }

    /// The highest counts in current reports that no later anti-entropy round has settled.
    ///
    /// Of the mesh's own scopes, those for all servers count: they carry releases and revocations.
    private func reportedCounts(_ now: Instant, by isSource: (Member) -> Bool) -> [Scope: UInt64] {
        var counts: [Scope: UInt64] = [:]
        for (node, entry) in reporting.book.all where entry.isFresh(now: now) {
            guard let member = membership.member(node), member.state == .alive,
                isSource(member),
                exchanges[node]?.inStep.map({ $0 < entry.said }) ?? true
            else { continue }
            counts.merge(entry.report.content.known) { max($0, $1) }
        }
        return counts.filter { scope, _ in
            (!scope.isOfMesh || scope.audience == .all) && own.allows(.read, scope)
        }
    }

    /// Until the other process has heard a beacon too, its reports overwrite this one's trouble.
    mutating func heardTwin(_ now: Instant) {
        if !hasTwin(now) { beacons.hurry(now: now) }
        reporting.twinHeard = now
    }

    /// Whether another process runs with this node's key.
    package func hasTwin(_ now: Instant) -> Bool {
        reporting.twinHeard.map { now.since($0) < Self.twinMemory } ?? false
    }

    // MARK: Hearing and passing on

    /// What a node said before this process began; what is kept is no better than what comes.
    mutating func recall(_ known: KnownNode, _ now: Instant) {
        guard let (bytes, age) = known.report, let report = try? ServerReport(decoding: bytes),
            report.node == known.certificate.node,
            report.isAuthentic(in: membership.identity.mesh)
        else { return }
        reporting.book.recall(report, age: age, now: now)
    }

    /// A report that cannot be read may be a later program's, and is no reason to close the link.
    mutating func receive(
        _ id: LinkID, report bytes: [UInt8], age: UInt32, isMetered: Bool = false, _ now: Instant
    ) {
        guard let report = try? ServerReport(decoding: bytes) else {
            return counters.add(.reportMalformed)
        }
        let mesh = membership.identity.mesh
        guard report.node != own.node else {
            if report.isAuthentic(in: mesh) { reporting.book.goOn(after: report) }
            return
        }
        guard let member = membership.member(report.node), member.state != .revoked else {
            return counters.add(.reportUnknown)
        }
        let age = Duration.milliseconds(Int64(age))
        // The other end sends its first reports before it learns that the link is metered.
        let isMetered: Bool = isMetered || links[id]?.isMetered == true
        switch reporting.book.news(report, age: age, now: now) {
        case .known:
            if isMetered { reporting.book.markMetered(report.node) }
            return
        case .hasty: return counters.add(.reportOverLimit)
        case .old(let newer):
            counters.add(.reportOld)
            // A server that was put back does not know how far it once counted.
            if links[id]?.node == report.node { tell(newer, to: id, now) }
            return
        case .new: break
        }
        guard report.isAuthentic(in: mesh) else {
            counters.add(.reportForged)
            return strike(id, .reports, now: now)
        }
        reporting.book.hear(report, ofSite: member.site, age: age, isMetered: isMetered, now: now)
        pass(report, from: id, now)
    }

    /// Tells a report that is news to all who may know how its server is.
    private mutating func pass(_ report: ServerReport, from source: LinkID?, _ now: Instant) {
        let bytes = report.encoded
        let candidates =
            if report.node != own.node, let member = membership.member(report.node),
                !member.isCentral
            {
                linkIndex.links(concerning: member.site)
            } else {
                links.keys.sorted()
            }
        for id in candidates where id != source {
            guard let peer = links[id]?.node, peer != report.node,
                membership.mayKnow(peer, about: report.node)
            else { continue }
            if links[id]?.isMetered == true, links[id]?.reports.admits(report, now: now) == false {
                continue
            }
            send(id, report: bytes, of: report.node, age: 0)
        }
    }

    /// Tells a new peer how this server is, and those of which it may know.
    mutating func tellReports(to id: LinkID, _ now: Instant) {
        guard let peer = links[id]?.node else { return }
        if let own = reporting.book.own, membership.mayKnow(peer, about: self.own.node) {
            tell(own.report, to: id, now)
        }
        for (node, entry) in reporting.book.all.sorted(by: { $0.key < $1.key })
        where node != peer && entry.isFresh(now: now) && membership.mayKnow(peer, about: node) {
            tell(entry.report, to: id, now)
        }
    }

    private mutating func tell(_ report: ServerReport, to id: LinkID, _ now: Instant) {
        let said =
            report.node == own.node ? reporting.book.own?.at : reporting.book.all[report.node]?.said
        let age = said.map { now.since($0).nanoseconds / 1_000_000 } ?? 0
        send(id, report: report.encoded, of: report.node, age: UInt32(clamping: age))
    }

    private mutating func send(_ id: LinkID, report bytes: [UInt8], of node: NodeID, age: UInt32) {
        guard let link = links[id] else { return }
        let wasMetered = link.peer.wireVersion >= 2 && reporting.book.all[node]?.isMetered == true
        send(
            id,
            link.isMetered || wasMetered
                ? .meteredReport(age: age, bytes) : .report(age: age, bytes))
    }
}
