// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshHealth
internal import MeshMembership
internal import MeshReplication
internal import MeshStore
package import MeshTrust

/// Reports on the health of the fleet: this node, the other servers and their sites.
///
/// It takes a `HealthSnapshot` and converts it to API responses (`…View`). Some of their JSON names
/// need a gloss: `holes` counts corrupt records, `trouble` lists issues as text, `strangers` are
/// rejected hosts, and `life` is the writer generation of a log.
///
/// The package-level methods read the database. Call them on the store's reader threads.
public struct FleetService: Sendable {
    let surveyor: HealthSurveyor
    let readiness: ReadinessCheck
    /// Writes diagnostic requests to other servers and their responses, which travel as records.
    let writer: StoreWriter
    let inquiryState = InquiryState()
    private var sharedSurvey: SharedSurvey?
    private var store: StoreReader { surveyor.fleet.store }

    init(surveyor: HealthSurveyor, readiness: ReadinessCheck, writer: StoreWriter) {
        self.writer = writer
        (self.surveyor, self.readiness) = (surveyor, readiness)
    }

    /// A service whose `statusView`, `peers` and `sites` all report the moment of the first call.
    package func sharingOneSurvey() -> FleetService {
        var service: FleetService = self
        service.sharedSurvey = SharedSurvey(surveyor)
        return service
    }

    package var monitor: HealthMonitor { surveyor.monitor }

    func survey() async throws -> HealthSurvey {
        if let sharedSurvey {
            try await sharedSurvey.value
        } else {
            try await HealthSurvey(surveyor)
        }
    }

    /// The node's replication state and health issues. The node must be running.
    public func status() async throws(MeshError) -> MeshStatus {
        try await store.readers.perform { MeshStatus(try await statusView()) }
    }

    /// The response of `/v1/status`.
    package func statusView() async throws -> StatusView {
        let scopes = try await monitor.scopes()
        let health = try await survey()
        let (survey, assessment) = (health.fleet, health.assessment)
        let (facts, snapshot) = (assessment.facts, survey.snapshot)
        let (root, ticket) = (store.identity.root, store.fleet.certificate.ticket)
        let issues = assessment.siteIssues.views
        var view = StatusView(
            mesh: root.name, meshId: root.meshID.description, node: ticket.node,
            id: facts.own.id.description, site: ticket.site,
            role: ticket.isCentral ? "central" : "edge", version: meshVersion,
            incarnation: String(store.incarnation.value, radix: 16),
            uptimeSeconds: surveyor.clock.uptime.seconds, linked: snapshot.peers.count,
            gateway: survey.name(of: snapshot.gateway),
            clockOffsetSeconds: survey.medianClockOffset?.seconds,
            scopes: scopes.filter { !store.fleet.isWithdrawn($0.scope) }.map { scope, records in
                var view = StatusView.ScopeView(scope: scope.description, records: records)
                view.unsent = snapshot.unsent?[scope].flatMap { $0.count > 0 ? $0.count : nil }
                return view
            },
            diskBytes: health.stored.databaseBytes,
            diskFreeBytes: Int(clamping: ServerReport.Disk(at: surveyor.directory)?.free ?? 0),
            holes: facts.corruptRecords,
            interfaces: snapshot.discovery.interfaces.map { "\($0.name) \($0.address)" },
            addresses: addresses(survey), trouble: issues.map(\.line))
        view.issues = issues
        view.health = HealthView(assessment.own)
        view.centre = ticket.partition?.centre
        view.centreReachable = survey.isCentreReachable
        (view.unsent, view.unsentSeconds) = (survey.unsent?.count, survey.unsent?.seconds)
        return view
    }

    /// The known servers of one site, or else all that send their health reports to this server.
    package func peers(of site: String? = nil) async throws -> PeersView {
        let survey = try await survey()
        let assessment = survey.assessment
        let servers = survey.fleet.servers.filter { server in
            site.map { server.facts.status.site == $0 } ?? assessment.facts.observes(server.facts)
        }
        let results = servers.map { assessment.health(of: $0.facts) }
        let own = store.fleet.certificate.node
        let peers = zip(servers, results).map {
            PeerView($0, $1, in: survey.fleet.snapshot, isOwn: $0.facts.id == own)
        }
        let issues = assessment.issues(including: results).views
        var view = PeersView(
            node: store.fleet.certificate.ticket.node, peers: peers, trouble: issues.map(\.line))
        view.issues = issues
        return view
    }

    /// The sites that send their health reports to this server, the worst first.
    package func sites() async throws -> SitesView {
        SitesView(
            node: store.fleet.certificate.ticket.node,
            sites: try await survey().assessment.sites.map { SiteView($0) })
    }

    package func content() async throws -> AssessedContent {
        guard let sharedSurvey else {
            return try AssessedContent(try await HealthSurvey(surveyor, awaitsContent: true))
        }
        return try AssessedContent(try await sharedSurvey.value)
    }

    package func discovery() async throws -> DiscoveryView {
        let health: HealthSurvey = try await HealthSurvey(surveyor)
        let survey: FleetSurvey = health.fleet
        let (log, ticket) = (survey.snapshot.discovery, store.fleet.certificate.ticket)
        let issues =
            survey.discovery.issues(of: "\(ticket.site)/\(ticket.node)").views
            + health.assessment.facts.unreachableNeighbours.views
        var view = DiscoveryView(
            node: ticket.node, isEnabled: surveyor.fleet.isDiscovering,
            interfaces: log.interfaces.map { entry in
                .init(
                    name: entry.name, address: entry.address, sent: entry.sent, lost: entry.lost,
                    error: entry.error, own: entry.own, heard: entry.received,
                    heardSeconds: entry.lastReceived.map { survey.snapshot.at.since($0).seconds })
            },
            addresses: addresses(survey),
            strangers: log.rejected.map {
                .init(host: $0.host, code: $0.code, reason: $0.reason, count: $0.count)
            },
            causes: issues.map(\.line))
        view.issues = issues
        return view
    }

    /// Diagnoses a server, a scope, a namespace or a dialled address.
    package func why(_ subject: String) async throws -> WhyView {
        try DiagnosisService(store: store, survey: try await HealthSurvey(surveyor)).why(subject)
    }

    /// Looks up a server by `NAME`, `SITE/NAME` or at least 8 digits of its identity.
    package func certificate(of name: String) async throws -> Certificate {
        let survey = try await FleetSurvey(surveyor.fleet)
        let matches = Self.servers(named: name, survey)
        guard let server = matches.first else {
            throw Problem(.notFound, "no server '\(name)' is known here")
        }
        guard matches.count == 1 else { throw Self.ambiguity(name, matches) }
        return server.certificate
    }

    /// The digest of one scope, or of every scope whose namespace `isReadable` accepts.
    package func digests(of name: String?, isReadable: (String) -> Bool) throws -> DigestsView {
        let wanted = try name.map(Self.scope)
        if let wanted, !isReadable(wanted.namespace) {
            throw Problem(.forbidden, "the token does not allow \(wanted.namespace):r")
        }
        let digests = try store.readDigests { index in
            try index.scopes().filter {
                (wanted == nil || $0 == wanted) && isReadable($0.namespace)
                    && !store.fleet.isWithdrawn($0)
            }
            .map { scope in
                let trie = try index.trie(of: scope)
                return (scope, trie.root, trie.states.sorted { $0.author < $1.author })
            }
        }
        if let wanted, digests.isEmpty {
            throw Problem(.notFound, "this server does not store \(wanted)")
        }
        return DigestsView(
            digests: try digests.map { scope, root, logs in
                DigestView(
                    scope: scope.description, root: root.description,
                    records: try store.liveCount(in: scope),
                    logs: logs.map {
                        LogView(
                            node: $0.author.node.description,
                            life: $0.author.generation.description,
                            frontier: $0.frontier)
                    })
            })
    }

    // MARK: Details

    /// The current members with that name, or else the former ones.
    static func servers(named name: String, _ survey: FleetSurvey) -> [FleetSurvey.Server] {
        let matches = survey.servers.filter {
            $0.facts.status.name == name || $0.facts.name == name
                || (name.count >= 8 && $0.facts.id.description.hasPrefix(name))
        }
        let members = matches.filter(\.facts.isMember)
        return members.isEmpty ? matches : members
    }

    static func ambiguity(_ name: String, _ matches: [FleetSurvey.Server]) -> Problem {
        let names = matches.prefix(20).map {
            "\($0.facts.name) (\($0.facts.id.description.prefix(8)))"
        }
        let more = matches.count > names.count ? " and \(matches.count - names.count) more" : ""
        return Problem(
            .ambiguous,
            "several servers are called '\(name)': use one of \(names.joined(separator: ", "))\(more)"
        )
    }

    static func scope(_ text: String) throws -> Scope {
        guard let scope = Scope(text) else {
            throw Problem(.badScope, "'\(text)' is not a scope such as orders@site/s12")
        }
        return scope
    }

    private func addresses(_ survey: FleetSurvey) -> [AddressView] {
        survey.addresses.map { AddressView($0) }
    }
}
