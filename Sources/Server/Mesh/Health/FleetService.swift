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
/// It takes a `HealthSnapshot` and converts it to API responses (`…View`). In their JSON, `holes`
/// counts corrupt records, `trouble` lists issues as text, `strangers` are rejected hosts, and
/// `life` is the writer generation of a log.
///
/// The package-level methods read the database. Call them on the store's reader threads.
public struct FleetService: Sendable {
    let sources: HealthSources
    private let process: HostProcess
    private var sharedSnapshot: SharedSnapshot?
    private var store: StoreReader { sources.fleet.store }

    init(sources: HealthSources, process: HostProcess) {
        self.sources = sources
        self.process = process
    }

    /// A service whose `statusView`, `peers` and `sites` all report the moment of the first call.
    package func sharingOneSnapshot() -> FleetService {
        var service: FleetService = self
        service.sharedSnapshot = SharedSnapshot(sources)
        return service
    }

    package var monitor: HealthMonitor { sources.monitor }
    package var sync: SyncService { SyncService(sources: sources) }

    private func healthSnapshot() async throws -> HealthSnapshot {
        if let sharedSnapshot {
            try await sharedSnapshot.value
        } else {
            try await HealthSnapshot(sources)
        }
    }

    /// The node's replication state and health issues. The node must be running.
    public func status() async throws(MeshError) -> MeshStatus {
        try await store.readers.perform { MeshStatus(try await statusView()) }
    }

    /// The response of `/v1/status`.
    package func statusView() async throws -> StatusView {
        let scopes = try await monitor.scopes()
        let health = try await healthSnapshot()
        let (fleet, assessment) = (health.fleet, health.assessment)
        let (facts, engineState) = (assessment.facts, fleet.engineState)
        let (root, ticket) = (store.identity.root, store.fleetConfig.certificate.ticket)
        let issues = assessment.localSiteIssues.views
        var view = StatusView(
            mesh: root.name, meshId: root.meshID.description, node: ticket.node,
            id: facts.thisServer.id.description, site: ticket.site,
            role: ticket.isCentral ? "central" : "edge", version: meshVersion,
            incarnation: String(store.incarnation.value, radix: 16),
            uptimeSeconds: sources.clock.uptime.seconds, linked: engineState.peers.count,
            gateway: fleet.name(of: engineState.gateway),
            clockOffsetSeconds: fleet.medianClockOffset?.seconds,
            scopes: scopes.filter { !store.fleetConfig.isWithdrawn($0.scope) }.map {
                scope, records in
                var view = StatusView.ScopeView(scope: scope.description, records: records)
                view.unsent = engineState.unsent?[scope].flatMap { $0.count > 0 ? $0.count : nil }
                return view
            },
            diskBytes: health.stored.databaseBytes, diskFreeBytes: 0, holes: facts.corruptRecords,
            interfaces: engineState.discovery.interfaces.map { "\($0.name) \($0.address)" },
            addresses: fleet.addresses.map { AddressView($0) }, trouble: issues.map(\.line))
        let disk: ServerReport.Disk? = ServerReport.Disk(at: sources.dataDirectory)
        view.measuredDiskFreeBytes = disk.map { Int(clamping: $0.free) }
        view.issues = issues
        view.health = HealthView(assessment.localHealth)
        view.lastExit = process.lastExit
        view.centre = ticket.shard?.centre
        view.centreReachable = fleet.isCentreReachable
        (view.unsent, view.unsentSeconds) = (fleet.unsent?.count, fleet.unsent?.seconds)
        return view
    }

    /// The known servers of one site, or else all that are linked with this one or report to it.
    package func peers(of site: String? = nil) async throws -> PeersView {
        let health = try await healthSnapshot()
        let assessment = health.assessment
        let servers = health.fleet.servers.filter { server in
            site.map { server.facts.status.site == $0 }
                ?? (server.facts.isLinked || assessment.facts.receivesReportsFrom(server.facts))
        }
        let healthOfServers = servers.map { assessment.health(of: $0.facts) }
        let localID = store.fleetConfig.certificate.node
        let peers = zip(servers, healthOfServers).map {
            PeerView($0, $1, in: health.fleet.engineState, isThisServer: $0.facts.id == localID)
        }
        let absent: [HealthIssue] = assessment.notJoinedIssues(at: site)
        let issues = (assessment.issues(including: healthOfServers) + absent).views
        var view = PeersView(
            node: store.fleetConfig.certificate.ticket.node, peers: peers,
            trouble: issues.map(\.line))
        view.issues = issues
        return view
    }

    /// The sites that send their health reports to this server, the worst first.
    package func sites() async throws -> SitesView {
        SitesView(
            node: store.fleetConfig.certificate.ticket.node,
            sites: try await healthSnapshot().assessment.sites.map { SiteView($0) })
    }

    package func content() async throws -> AssessedContent {
        guard let sharedSnapshot else {
            return try AssessedContent(try await HealthSnapshot(sources, awaitsContent: true))
        }
        return try AssessedContent(try await sharedSnapshot.value)
    }

    package func discovery() async throws -> DiscoveryView {
        let health = try await HealthSnapshot(sources)
        let fleet: FleetSnapshot = health.fleet
        let (log, ticket) = (fleet.engineState.discovery, store.fleetConfig.certificate.ticket)
        let issues =
            fleet.discovery.issues(of: ticket.fullName).views
            + health.assessment.facts.unreachableNeighbours.views
        var view = DiscoveryView(
            node: ticket.node, isEnabled: sources.fleet.isDiscovering,
            interfaces: log.interfaces.map { entry in
                .init(
                    name: entry.name, address: entry.address, sent: entry.sent, lost: entry.lost,
                    error: entry.error, own: entry.own, heard: entry.received,
                    heardSeconds: entry.lastReceived.map { fleet.engineState.at.since($0).seconds })
            },
            addresses: fleet.addresses.map { AddressView($0) },
            strangers: log.rejected.map {
                .init(host: $0.host, code: $0.code, reason: $0.reason, count: $0.count)
            },
            causes: issues.map(\.line))
        view.issues = issues
        return view
    }

    package func why(_ subject: String) async throws -> WhyView {
        try DiagnosisService(store: store, health: try await HealthSnapshot(sources)).why(subject)
    }

    package func certificate(of name: String) async throws -> Certificate {
        try await FleetSnapshot(sources.fleet).certificate(of: name)
    }

    /// The digest of one scope, or of every scope whose namespace `isReadable` accepts.
    package func digests(of name: String?, isReadable: (String) -> Bool) throws -> DigestsView {
        let wanted = try name.map(Self.scope)
        if let wanted, !isReadable(wanted.namespace) {
            throw MeshError(.forbidden, "the token does not allow \(wanted.namespace):r")
        }
        let digests = try store.readDigests { index in
            try index.scopes().filter {
                (wanted == nil || $0 == wanted) && isReadable($0.namespace)
                    && !store.fleetConfig.isWithdrawn($0)
            }
            .map { scope in
                let trie = try index.trie(of: scope)
                return (scope, trie.root, trie.states.sorted { $0.author < $1.author })
            }
        }
        if let wanted, digests.isEmpty {
            throw MeshError(.notFound, "this server does not store \(wanted)")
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

    static func scope(_ text: String) throws -> Scope {
        guard let scope = Scope(text) else {
            throw MeshError(.badScope, "'\(text)' is not a scope such as orders@site/s12")
        }
        return scope
    }
}
