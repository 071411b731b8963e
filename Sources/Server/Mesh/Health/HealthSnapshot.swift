// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
internal import MeshCore
internal import MeshEngine
internal import MeshHealth
internal import MeshMembership
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// The health of all known servers at one moment. It gathers `HealthFacts` from the engine, the
/// store and the monitors, and assesses them. It never waits for a stalled disk.
struct HealthSnapshot: Sendable {
    /// For this long after its last server was revoked, a site is reported as vacant.
    private static let vacancyMilliseconds: UInt64 = 30 * 86_400_000

    let fleet: FleetSnapshot
    let stored: StoredFacts
    /// The state of the content (published files); nil if the disk has hung ever since startup.
    let content: ContentOverview?
    let assessment: Assessment

    /// - Parameter awaitsContent: whether to wait for the current content state if the content
    ///   worker is busy. Otherwise the last known state is used.
    init(_ sources: HealthSources, awaitsContent: Bool = false) async throws {
        let monitor = sources.monitor
        let contentState = try await monitor.content(waitsIfBusy: awaitsContent)
        let stored: StoredFacts = try await monitor.stored()
        await self.init(
            sources, stored: stored, contentState: contentState, certificates: stored.certificates)
    }

    /// - Parameter certificates: those of the servers to include.
    init(
        _ sources: HealthSources, stored: StoredFacts, contentState: HealthMonitor.Content,
        certificates: [Certificate]
    ) async {
        self.stored = stored
        fleet = await FleetSnapshot(
            sources.fleet, certificates: certificates, recordCounts: stored.recordCounts)
        content = contentState.overview
        var facts = Self.facts(of: sources, fleet, stored: stored)
        facts.content.rollouts = contentState.rollouts
        facts.content.overdueChannels = contentState.downloadWaits.overdue
        if content?.channels.isEmpty == false {
            let localCertificate = sources.fleet.store.fleetConfig.certificate
            for server in fleet.servers
            where Self.monitorsContent(localCertificate, of: server.certificate) {
                facts.content.members[server.facts.id] = RolloutMember(server.certificate)
            }
        }
        assessment = Assessment(facts)
    }

    /// Whether this server checks which content releases `other` serves. Every server checks its
    /// own site. A central server also checks all readable sites, except other shards.
    private static func monitorsContent(_ localCertificate: Certificate, of other: Certificate)
        -> Bool
    {
        let site = other.ticket.site
        if site == localCertificate.ticket.site { return true }
        let scope = Scope(namespace: ContentSpecification.statusNamespace, audience: .site(site))
        return localCertificate.ticket.isCentral && localCertificate.allows(.read, scope)
            && other.ticket.shard == nil
    }

    private static func facts(
        of sources: HealthSources, _ fleet: FleetSnapshot, stored: StoredFacts
    ) -> HealthFacts {
        let (store, snapshot) = (sources.fleet.store, fleet.engineState)
        let certificate: Certificate = store.fleetConfig.certificate
        let nowMs = sources.clock.wallMilliseconds
        var facts = HealthFacts(thisServer: fleet.thisServer)
        (facts.now, facts.wallSeconds) = (snapshot.at, nowMs / 1000)
        if store.revoked.contains(certificate) {
            facts.thisServer.status.state = .revoked
            // A server also counts as revoked if a rotation of the enrolment key left it out.
            facts.thisServer.revocationReason =
                stored.revocationReason(of: certificate)
                ?? (RotationExpulsion.hasRetiredCertificate(store) ? RotationExpulsion.reason : nil)
        }
        facts.peers = fleet.servers.map(\.facts)
        facts.peers.removeAll { $0.id == certificate.node }
        let revoked = stored.revoked(afterMilliseconds: nowMs - min(nowMs, vacancyMilliseconds))
        for index in facts.peers.indices where facts.peers[index].status.state == .revoked {
            facts.peers[index].wasRevokedRecently = revoked.contains(facts.peers[index].id)
        }
        (facts.centre, facts.addresses) = (snapshot.centre, fleet.addresses)
        (facts.unsent, facts.missingRecords) = (snapshot.unsent, snapshot.missing)
        facts.hasUnusableCounterRights = stored.strandedRights.isStranded
        facts.notReady = sources.monitor.unready
        facts.firstFillReason = store.repairs.firstFillReason()
        facts.dataDirectory = sources.dataDirectory
        facts.clients = sources.clients.facts
        facts.rejections = sources.rejections.table
        facts.services = sources.leases.facts
        facts.isDiskFull = store.statistics.isDiskFull.load(ordering: .relaxed)
        facts.diskForecast = sources.growth.forecast
        facts.corruptRecords = isRepairOver(sources, snapshot) ? 0 : stored.corruptRecords
        facts.rebuildWarnings = sources.recovery.warnings
        facts.localStateFailure = sources.localStateFailure.map { "\($0)" }
        facts.standbys = stored.standbys.map { ($0.running, $0.expected) }
        facts.contestedSubjects = stored.conflicts.subjects
        facts.absentServers = stored.servers.absent.mapValues {
            Duration.milliseconds(nowMs - min(nowMs, $0))
        }
        facts.backup = stored.backup
        facts.openIncidentsBySite = stored.incidents.issues
        facts.connectors = stored.connectors.facts(at: store)
        // The engine measures how far this clock is behind; the rules expect how far it is ahead.
        facts.clockError = snapshot.clockError.map { .zero - $0 }
        if !certificate.isApproved { facts.unapprovedFingerprint = "\(certificate.fingerprint)" }
        facts.unapprovedServers = snapshot.unapproved.map {
            ($0.certificate.ticket.fullName, $0.remote)
        }
        // Peers keep copies of this server's storage key. Report if no central server has a copy.
        facts.siteOnlyKeyHolderCount = snapshot.keyHolders.flatMap {
            $0.isWithCentre ? nil : $0.count
        }
        facts.reusedTickets = snapshot.reusedTickets.map {
            ($0.second.ticket.fullName, $0.first.node, $0.second.node)
        }
        (facts.isReplaced, facts.hasRunningClone) = (
            snapshot.successor != nil, snapshot.hasDuplicate
        )
        facts.forkedServers = stored.forked.filter { !store.revoked.contains($0.node) }.map {
            author in
            fleet.servers.first { $0.facts.id == author.node }?.facts.name ?? "\(author)"
        }
        return facts
    }

    /// Whether every connected peer has synced since the corruption. If so, no repair is to come.
    private static func isRepairOver(_ sources: HealthSources, _ snapshot: NodeSnapshot) -> Bool {
        let sinceCorruption =
            sources.fleet.store.statistics.timeSinceCorruption ?? sources.clock.uptime
        return !snapshot.peers.isEmpty
            && snapshot.peers.allSatisfy { peer in
                peer.syncState.lastInSync.map { snapshot.at.since($0) < sinceCorruption } ?? false
            }
    }
}
