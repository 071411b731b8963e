// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshContent
internal import MeshCore
internal import MeshEngine
internal import MeshHealth
internal import MeshMembership
internal import MeshReplication
internal import MeshStore
package import MeshTrust

/// Reports on a node's health, its peers and their sites.
///
/// The package-level methods read the database. Call them on the store's reader threads.
public struct FleetService: Sendable {
    let node: MeshNode
    var sharedSurvey: SharedSurvey?

    /// A service whose `statusView`, `peers` and `sites` all report the moment of the first call.
    package func sharingOneSurvey() -> FleetService {
        FleetService(node: node, sharedSurvey: SharedSurvey(of: node))
    }

    private func survey() async throws -> FleetSurvey {
        if let sharedSurvey { try await sharedSurvey.value } else { try await FleetSurvey(node) }
    }

    /// The node's replication state and health issues. The node must be running.
    public func status() async throws(MeshError) -> MeshStatus {
        try await node.onReaders { MeshStatus(try await statusView()) }
    }

    /// The response of `/v1/status`.
    package func statusView() async throws -> StatusView {
        let survey = try await survey()
        let (facts, snapshot, store) = (try survey.facts(), survey.snapshot, node.store)
        let (root, ticket) = (store.identity.root, node.certificate.ticket)
        let issues = Health.issues(facts).views
        var view = StatusView(
            mesh: root.name, meshId: root.meshID.description, node: ticket.node,
            id: facts.own.id.description, site: ticket.site,
            role: ticket.isCentral ? "central" : "edge", version: meshVersion,
            incarnation: String(store.incarnation.value, radix: 16),
            uptimeSeconds: node.uptime.seconds, linked: snapshot.peers.count,
            gateway: survey.name(of: snapshot.gateway),
            clockOffsetSeconds: survey.medianClockOffset?.seconds,
            scopes: try store.scopes().filter { !store.fleet.isWithdrawn($0) }.map { scope in
                var view = StatusView.ScopeView(
                    scope: scope.description, records: try store.liveCount(in: scope))
                view.unsent = snapshot.unsent?[scope].flatMap { $0.count > 0 ? $0.count : nil }
                return view
            },
            diskBytes: try store.diskBytes(), diskFreeBytes: Int(clamping: node.disk?.free ?? 0),
            holes: facts.corruptRecords,
            interfaces: snapshot.discovery.interfaces.map { "\($0.name) \($0.address)" },
            addresses: addresses(survey), trouble: issues.map(\.line))
        view.issues = issues
        view.centre = ticket.partition?.centre
        view.centreReachable = survey.isCentreReachable
        (view.unsent, view.unsentSeconds) = (survey.unsent?.count, survey.unsent?.seconds)
        return view
    }

    /// The known servers of one site, or of all.
    package func peers(of site: String? = nil) async throws -> PeersView {
        let survey = try await survey()
        let content = try await contentStates()
        let peers = survey.servers.filter { site == nil || $0.facts.standing.site == site }.map {
            var view = peer($0, in: survey)
            view.content = content[$0.facts.id]
            return view
        }
        var facts = try survey.facts()
        let own = Health.issues(facts)
        facts.peers.removeAll { site != nil && $0.standing.site != site }
        let issues = (own + Health.peerStalls(facts)).views
        var view = PeersView(
            node: node.certificate.ticket.node, peers: peers, trouble: issues.map(\.line))
        view.issues = issues
        return view
    }

    /// All sites, the worst first.
    package func sites() async throws -> SitesView {
        let servers = try await survey().servers.map(\.facts.standing)
        return SitesView(
            node: node.certificate.ticket.node,
            sites: SiteStanding.all(servers).map { SiteView($0) })
    }

    /// What discovery has sent, heard and dialled.
    package func discovery() async throws -> DiscoveryView {
        let survey = try await FleetSurvey(node)
        let (log, ticket) = (survey.snapshot.discovery, node.certificate.ticket)
        let issues = survey.discovery.issues(of: "\(ticket.site)/\(ticket.node)").views
        var view = DiscoveryView(
            node: ticket.node, isEnabled: node.isDiscovering,
            interfaces: log.interfaces.map { one in
                .init(
                    name: one.name, address: one.address, sent: one.sent, lost: one.lost,
                    error: one.error, own: one.own, heard: one.heard,
                    heardSeconds: one.last.map { survey.snapshot.at.since($0).seconds })
            },
            addresses: addresses(survey),
            strangers: log.strangers.map {
                .init(host: $0.host, code: $0.code, reason: $0.reason, count: $0.count)
            },
            causes: issues.map(\.line))
        view.issues = issues
        return view
    }

    /// Diagnoses a server, a scope, a namespace or a dialled address.
    package func why(_ subject: String) async throws -> WhyView {
        let survey = try await FleetSurvey(node)
        if subject.contains("@") { return try why(Self.scope(subject), survey) }
        if let server = Self.servers(named: subject, survey).first {
            return try await why(server, survey)
        }
        if let address = survey.addresses.first(where: { $0.address == subject }) {
            return WhyView(
                subject, Diagnosis(try survey.facts()).address(address),
                addresses: [AddressView(address)])
        }
        if let policy = try node.store.policy(of: subject) {
            return try why(policy.scope(of: subject, site: node.store.appSite), survey)
        }
        if survey.servers.contains(where: { $0.facts.standing.site == subject }) {
            throw Problem(.notFound, "'\(subject)' is a site (run: meshctl sites \(subject))")
        }
        throw Problem(
            .notFound,
            "'\(subject)' is not a known server, scope, namespace or dialled address (run: meshctl peers)"
        )
    }

    /// Looks up a server by `NAME`, `SITE/NAME` or at least 8 digits of its identity.
    package func certificate(of name: String) async throws -> Certificate {
        let survey = try await FleetSurvey(node)
        let matches = Self.servers(named: name, survey)
        guard let server = matches.first else {
            throw Problem(.notFound, "no server '\(name)' is known here")
        }
        guard matches.count == 1 else {
            let names = matches.map { "\($0.facts.name) (\($0.facts.id.description.prefix(8)))" }
            throw Problem(
                .ambiguous,
                "several servers are called '\(name)': use one of \(names.joined(separator: ", "))")
        }
        return server.certificate
    }

    /// The digest of one scope, or of every scope whose namespace `isReadable` accepts.
    package func digests(of name: String?, isReadable: (String) -> Bool) throws -> DigestsView {
        let wanted = try name.map(Self.scope)
        if let wanted, !isReadable(wanted.namespace) {
            throw Problem(.forbidden, "the token does not allow \(wanted.namespace):r")
        }
        let digests = try node.store.consult { index in
            try index.scopes().filter {
                (wanted == nil || $0 == wanted) && isReadable($0.namespace)
                    && !node.store.fleet.isWithdrawn($0)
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
                    records: try node.store.liveCount(in: scope),
                    logs: logs.map {
                        LogView(
                            node: $0.author.node.description, life: $0.author.life.description,
                            frontier: $0.frontier)
                    })
            })
    }

    // MARK: Details

    private func why(_ scope: Scope, _ survey: FleetSurvey) throws -> WhyView {
        let replicas = survey.servers.filter { $0.certificate.allows(.read, scope) }
        let cause = Diagnosis(try survey.facts(in: scope)).scope(
            scope, replicas: Set(replicas.map(\.facts.id)),
            hasPolicy: try node.store.policy(of: scope.namespace) != nil)
        return WhyView(scope.description, cause)
    }

    private func why(_ server: FleetSurvey.Server, _ survey: FleetSurvey) async throws -> WhyView {
        var facts = server.facts
        if facts.standing.state == .revoked {
            facts.revocationReason = try survey.revocationReason(of: server.certificate)
        }
        let scopes = try node.store.scopes().filter { $0 != NamespacePolicy.scope }
        let shares = scopes.isEmpty || scopes.contains { server.certificate.allows(.read, $0) }
        var cause = Diagnosis(try survey.facts()).server(facts, sharesRecords: shares)
        if cause.code == .behind, cause.subject == facts.name, let link = server.link {
            cause.parameters[.rate] = .count(try await recordsSentInASecond(over: link))
        }
        let tried = survey.addresses.filter { $0.node == facts.id && !facts.isLinked }
        return WhyView(facts.standing.name, cause, addresses: tried.map { AddressView($0) })
    }

    private func recordsSentInASecond(over link: PeerStatus) async throws -> UInt64 {
        try await Task.sleep(for: .seconds(1))
        let later = await node.snapshot().peers.first { $0.certificate == link.certificate }
        let sent = later?.recordsSent ?? 0
        return sent - min(sent, link.recordsSent)
    }

    /// The current members with that name, or else the former ones.
    static func servers(named name: String, _ survey: FleetSurvey) -> [FleetSurvey.Server] {
        let matches = survey.servers.filter {
            $0.facts.standing.name == name || $0.facts.name == name
                || (name.count >= 8 && $0.facts.id.description.hasPrefix(name))
        }
        let members = matches.filter(\.facts.isMember)
        return members.isEmpty ? matches : members
    }

    private static func scope(_ text: String) throws -> Scope {
        guard let scope = Scope(text) else {
            throw Problem(.badScope, "'\(text)' is not a scope such as orders@site/s12")
        }
        return scope
    }

    private func peer(_ server: FleetSurvey.Server, in survey: FleetSurvey) -> PeerView {
        PeerView(server, in: survey.snapshot, isOwn: server.facts.id == node.certificate.node)
    }

    private func addresses(_ survey: FleetSurvey) -> [AddressView] {
        survey.addresses.map { AddressView($0) }
    }

    /// Each server's content channels in a word: `ok`, `2/3` or `failed`.
    private func contentStates() async throws -> [NodeID: String] {
        var all: [NodeID: [ChannelProgress]] = [:]
        for report in try await node.content.report() {
            all[node.certificate.node, default: []].append(report.own)
            for other in report.others where other.node != node.certificate.node {
                all[other.node, default: []].append(other.line)
            }
        }
        return all.mapValues { lines in
            if lines.contains(where: \.phase.isFailure) { return "failed" }
            let good = lines.count { $0.phase == .active || $0.phase == .held }
            return good == lines.count ? "ok" : "\(good)/\(lines.count)"
        }
    }
}
