// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshMembership

/// The health of the mesh as one server sees it. Every command, metric and page shows this result,
/// so they all agree.
///
/// It is a pure function from `HealthFacts` to `HealthIssue`s. `LocalRules` assess this server,
/// `PeerRules` assess the others, and `SiteHealth` combines the results by site. Servers are
/// assessed on demand, so a query about one site costs little even among thousands. A *neighbour*
/// is a server of the same site.
package struct Assessment: Sendable {
    package let facts: HealthFacts
    let local: LocalRules
    private let remote: PeerRules

    package init(_ facts: HealthFacts) {
        self.facts = facts
        let shared = SharedEvidence(facts)
        local = LocalRules(facts: facts, shared: shared)
        remote = PeerRules(facts: facts, shared: shared)
    }

    package var own: ServerHealth { local.health }

    /// The assessment of any server. A former member has no issues.
    package func health(of server: ServerFacts) -> ServerHealth {
        let health: ServerHealth = findings(about: server)
        // A linked neighbour would relay this server's traffic to the centre. So if this server
        // cannot reach the centre, neither can the neighbour, and it gets the same issue.
        guard server.isMember, server.isLinked, facts.isNeighbour(server), !server.isCentral,
            let partition = local.partition(isStrict: false, of: server.name)
        else { return health }
        return ServerHealth(
            status: health.status, issues: health.issues + [partition],
            channels: health.channels, unproven: health.unproven)
    }

    /// Like `health(of:)`, but does not repeat `centreUnreachable` for this server's neighbours.
    func findings(about server: ServerFacts) -> ServerHealth {
        server.id == facts.own.id ? own : remote.health(of: server)
    }

    /// The sites from which this server receives health reports, the worst first.
    package var sites: [SiteHealth] {
        let observed = facts.peers.filter { $0.isMember && facts.observes($0) }
        var members = Dictionary(
            grouping: [own] + observed.map(remote.health), by: \.status.site)
        var notices = notices + reportedNotices
        // Also list a site without members if it just lost one to a revocation or has an incident.
        for server in facts.peers where server.wasRevokedRecently && !server.isCentral {
            guard members[server.status.site] == nil, facts.observes(server) else { continue }
            members[server.status.site] = []
            notices.append(HealthIssue(.siteVacant, server.name))
        }
        for server in facts.peers
        where !server.isMember && facts.incidents[server.status.site] != nil {
            members[server.status.site] = members[server.status.site] ?? []
        }
        let bySite = Dictionary(grouping: notices) { String($0.subject.prefix { $0 != "/" }) }
            .merging(sharedIssues) { $0 + $1 }
        let sites = members.map { SiteHealth($0.key, $0.value, notices: bySite[$0.key] ?? []) }
        return SiteHealth.Verdict.allCases.flatMap { verdict in
            sites.filter { $0.verdict == verdict }.sorted { $0.site < $1.site }
        }
    }

    /// The issues of connectors, by site. They concern a site, and none of its servers.
    package var connectorIssues: [String: [HealthIssue]] { facts.connectorIssues() }

    /// By site, the connectors' issues and the open incidents, which outlast the affected server.
    private var sharedIssues: [String: [HealthIssue]] {
        facts.incidents.merging(connectorIssues, uniquingKeysWith: +)
    }

    /// What the operator of this server's site should look at, this server's issues first.
    package var siteIssues: [HealthIssue] {
        var issues = own.issues
        let hasUnsent = issues.contains { $0.code == .unsent }
        for peer in facts.peers where facts.isNeighbour(peer) {
            let health: ServerHealth = remote.health(of: peer)
            if health.awaitsFirstEvidence { continue }
            // Neighbours count the same unsent records.
            issues += health.issues.filter { !(hasUnsent && $0.code == .unsent) }
        }
        // Servers of other sites matter only if they ask for their storage key or are incompatible.
        for peer in facts.peers where !peer.keyRequests.isEmpty && !facts.isNeighbour(peer) {
            issues += remote.health(of: peer).issues.filter { $0.code == .locked }
        }
        for peer in facts.peers where peer.incompatibility != nil && !facts.isNeighbour(peer) {
            issues += remote.health(of: peer).issues.filter { $0.code == .versionIncompatible }
        }
        if case .doubtful(let id) = facts.centre, !facts.own.isCentral,
            let centre = facts.peer(id)
        {
            issues.append(HealthIssue(.suspect, centre.name))
        }
        // A centre whose sites are all offline is not at fault, but its operator should know.
        if facts.own.isCentral, facts.hasMembers, !facts.hasLinks {
            issues.append(HealthIssue(.noPeers, facts.own.name))
        }
        return issues + notices + sharedIssues[facts.own.status.site, default: []]
    }

    /// `localSiteIssues`, plus the issues of the servers `others` and of their sites. Of a server
    /// at another site, only faults and replication stalls are listed, and only while it is alive.
    package func issues(including others: [ServerHealth]) -> [HealthIssue] {
        let home = facts.own.status.site
        let remoteIssues = others.filter { $0.status.site != home && $0.status.state == .alive }
            .flatMap(\.issues)
        let bySite: [String: [HealthIssue]] = sharedIssues
        let connectors: [HealthIssue] = Set(others.map(\.status.site)).subtracting([home])
            .sorted().flatMap { bySite[$0] ?? [] }
        let known: [HealthIssue] = remoteIssues.filter {
            $0.code.kind == .fault || $0.code.kind == .stall
        }
        let listed: Set<Substring> = Set(others.map { $0.status.site[...] })
        return siteIssues + known + connectors
            + reportedNotices.filter { listed.contains($0.subject.prefix { $0 != "/" }) }
    }

    /// Issues of other servers that this one has seen first-hand. It reports them because the
    /// centre may not see them: a locked server, say, may ask only a neighbour for its storage key.
    var observations: [HealthIssue] {
        let refusals: [HealthIssue] = facts.peers.filter(facts.isNeighbour)
            .flatMap { remote.health(of: $0).issues }
            .filter { $0.code == .locked || $0.code == .versionIncompatible }
        return notices + refusals + facts.unreachableNeighbours
    }

    /// The `witnessedIssues` that other servers have reported, unless this one sees them too.
    var reportedNotices: [HealthIssue] {
        let reported: [HealthIssue] = local.shared.observations.sorted { $0.key < $1.key }
            .flatMap(\.value).filter { $0.code != .neighbourUnreachable }
        if reported.isEmpty { return [] }
        let subjects: Set<String> = Set(reported.map(\.subject))
        let known: [HealthIssue] =
            notices
            + facts.peers.filter { subjects.contains($0.name) }.flatMap {
                remote.health(of: $0).issues
            }
        return reported.filter { !known.contains(where: $0.isSameFinding) }
    }

    /// Servers that await approval, share an enrolment ticket, still run after being replaced, or
    /// have forked their log. Only this server may have the evidence.
    private var notices: [HealthIssue] {
        var issues = facts.unapproved.map {
            HealthIssue(.approvalPending, $0.name, with: [.address: .text($0.address)])
        }
        for (name, first, second) in facts.reusedTickets {
            issues.append(
                HealthIssue(
                    .ticketReused, name,
                    with: [.first: .text(first.description), .second: .text(second.description)]))
        }
        for peer in facts.peers where peer.runsAfterReplacement {
            var issue = HealthIssue(.replaced, peer.name)
            if case .link(let address, _) = peer.path {
                issue.parameters[.address] = .text(address)
            }
            issues.append(issue)
        }
        return issues + facts.forked.map { HealthIssue(.forked, $0) }
    }
}
