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
struct HealthSurvey: Sendable {
    /// For this long after its last server was revoked, a site is reported as vacant.
    private static let vacancyMilliseconds: UInt64 = 30 * 86_400_000

    let fleet: FleetSurvey
    let stored: StoredFacts
    /// The state of the content (published files); nil if the disk has stalled since the start.
    let content: ContentOverview?
    let assessment: Assessment

    /// - Parameter awaitsContent: whether to wait for the current content state if the content
    ///   worker is busy. Otherwise the last known state is used.
    init(_ surveyor: HealthSurveyor, awaitsContent: Bool = false) async throws {
        let monitor = surveyor.monitor
        let current = try await monitor.content(waitsIfBusy: awaitsContent)
        let stored: StoredFacts = try await monitor.stored()
        await self.init(
            surveyor, stored: stored, current: current, certificates: stored.certificates)
    }

    /// - Parameter certificates: those of the servers to include.
    init(
        _ surveyor: HealthSurveyor, stored: StoredFacts, current: HealthMonitor.Content,
        certificates: [Certificate]
    ) async {
        self.stored = stored
        fleet = await FleetSurvey(surveyor.fleet, certificates: certificates)
        content = current.overview
        var facts = Self.facts(of: surveyor, fleet, stored: stored)
        facts.content.watch = current.watch
        facts.content.overdue = current.waits.overdue
        if content?.channels.isEmpty == false {
            let own = surveyor.fleet.store.fleet.certificate
            for server in fleet.servers where Self.seesContent(own, of: server.certificate) {
                facts.content.members[server.facts.id] = RolloutMember(server.certificate)
            }
        }
        assessment = Assessment(facts)
    }

    /// Whether this server checks which content releases `other` serves. It does so within its own
    /// site. A central server also checks the sites that it can read, except other central shards.
    private static func seesContent(_ own: Certificate, of other: Certificate) -> Bool {
        let site = other.ticket.site
        if site == own.ticket.site { return true }
        let scope = Scope(namespace: ContentSpecification.statusNamespace, audience: .site(site))
        return own.ticket.isCentral && own.allows(.read, scope) && other.ticket.partition == nil
    }

    private static func facts(
        of surveyor: HealthSurveyor, _ fleet: FleetSurvey, stored: StoredFacts
    ) -> HealthFacts {
        let (store, snapshot) = (surveyor.fleet.store, fleet.snapshot)
        let certificate: Certificate = store.fleet.certificate
        let wall = ActivityLog.nowMilliseconds
        var facts = HealthFacts(own: fleet.own)
        (facts.now, facts.wallSeconds) = (snapshot.at, wall / 1000)
        if store.revoked.contains(certificate) {
            facts.own.status.state = .revoked
            // A server also counts as revoked if a rotation of the enrolment key left it out.
            facts.own.revocationReason =
                stored.revocationReason(of: certificate)
                ?? (RotationExpulsion.hasRetiredCertificate(store) ? RotationExpulsion.reason : nil)
        }
        facts.peers = fleet.servers.map(\.facts)
        facts.peers.removeAll { $0.id == certificate.node }
        let revoked = stored.revoked(afterMilliseconds: wall - min(wall, vacancyMilliseconds))
        for index in facts.peers.indices where facts.peers[index].status.state == .revoked {
            facts.peers[index].wasRevokedRecently = revoked.contains(facts.peers[index].id)
        }
        (facts.centre, facts.addresses) = (snapshot.centre, fleet.addresses)
        (facts.unsent, facts.missing) = (snapshot.unsent, snapshot.missing)
        facts.hasStrandedRights = stored.strandedStock.isStranded
        facts.notReady = surveyor.monitor.unready
        facts.directory = surveyor.directory
        facts.clients = surveyor.clients.facts
        facts.isDiskFull = store.statistics.isDiskFull.load(ordering: .relaxed)
        facts.corruptRecords = isRepairOver(surveyor, snapshot) ? 0 : stored.corruptRecords
        facts.rebuilds = surveyor.journal.warnings
        facts.notesFailure = surveyor.notesFailure.map { "\($0)" }
        facts.standbys = stored.standbys.map { ($0.running, $0.expected) }
        facts.backup = stored.backup
        facts.incidents = stored.incidents.issues
        facts.connectors = stored.connectors.facts(at: store)
        // The engine measures how far this clock is behind; the rules expect how far it is ahead.
        facts.clockError = snapshot.clockError.map { .zero - $0 }
        if !certificate.isApproved { facts.unapprovedFingerprint = "\(certificate.fingerprint)" }
        facts.unapproved = snapshot.unapproved.map { (name($0.certificate), $0.remote) }
        // Peers keep a copy of this server's storage key. It is an issue if no central one does.
        facts.keyHoldersWithoutCentre = snapshot.keyHolders.flatMap {
            $0.isWithCentre ? nil : $0.count
        }
        facts.reusedTickets = snapshot.reusedTickets.map {
            (name($0.second), $0.first.node, $0.second.node)
        }
        (facts.isReplaced, facts.isCopied) = (snapshot.successor != nil, snapshot.hasDuplicate)
        facts.forked = stored.forked.filter { !store.revoked.contains($0.node) }.map {
            author in
            fleet.servers.first { $0.facts.id == author.node }?.facts.name ?? "\(author)"
        }
        return facts
    }

    /// Whether every linked peer has synced since the corruption, so that none can repair any more.
    private static func isRepairOver(_ surveyor: HealthSurveyor, _ snapshot: NodeSnapshot) -> Bool {
        let sinceDamage =
            surveyor.fleet.store.statistics.timeSinceCorruption ?? surveyor.clock.uptime
        return !snapshot.peers.isEmpty
            && snapshot.peers.allSatisfy { peer in
                peer.syncState.lastInSync.map { snapshot.at.since($0) < sinceDamage } ?? false
            }
    }

    private static func name(_ certificate: Certificate) -> String {
        "\(certificate.ticket.site)/\(certificate.ticket.node)"
    }
}
