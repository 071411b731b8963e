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
    let localRules: LocalRules
    private let peerRules: PeerRules

    package init(_ facts: HealthFacts) {
        self.facts = facts
        let reports = ReportIndex(facts)
        localRules = LocalRules(facts: facts, reports: reports)
        peerRules = PeerRules(facts: facts, reports: reports)
    }

    package var localHealth: ServerHealth { localRules.health }

    /// The assessment of any server. A former member has no issues.
    package func health(of server: ServerFacts) -> ServerHealth {
        let health: ServerHealth = individualHealth(of: server)
        // A linked neighbour would relay this server's traffic to the centre. So if this server
        // cannot reach the centre, neither can the neighbour, and it gets the same issue.
        guard server.isMember, server.isLinked, facts.isNeighbour(server), !server.isCentral,
            let centreIssue = localRules.centreUnreachableIssue(
                includingSuspect: false, of: server.name)
        else { return health }
        return ServerHealth(
            status: health.status, issues: health.issues + [centreIssue],
            channels: health.channels, checksWithoutEvidence: health.checksWithoutEvidence)
    }

    /// Like `health(of:)`, but does not repeat `centreUnreachable` for this server's neighbours.
    func individualHealth(of server: ServerFacts) -> ServerHealth {
        server.id == facts.thisServer.id ? localHealth : peerRules.health(of: server)
    }

    /// The sites from which this server receives health reports, the worst first.
    package var sites: [SiteHealth] {
        let reportingPeers = facts.peers.filter { $0.isMember && facts.receivesReportsFrom($0) }
        var members = Dictionary(
            grouping: [localHealth] + reportingPeers.map(peerRules.health), by: \.status.site)
        var extraIssues = identityIssues + secondHandIssues
        // Also list a site without members if it just lost one to a revocation or has an incident.
        for server in facts.peers where server.wasRevokedRecently && !server.isCentral {
            guard members[server.status.site] == nil, facts.receivesReportsFrom(server) else {
                continue
            }
            members[server.status.site] = []
            extraIssues.append(HealthIssue(.siteVacant, server.name))
        }
        for server in facts.peers
        where !server.isMember && facts.openIncidentsBySite[server.status.site] != nil {
            members[server.status.site] = members[server.status.site] ?? []
        }
        let bySite = Dictionary(grouping: extraIssues) { String($0.subject.prefix { $0 != "/" }) }
            .merging(siteWideIssues) { $0 + $1 }
        let sites = members.map { SiteHealth($0.key, $0.value, extraIssues: bySite[$0.key] ?? []) }
        return SiteHealth.Verdict.allCases.flatMap { verdict in
            sites.filter { $0.verdict == verdict }.sorted { $0.site < $1.site }
        }
    }

    /// The issues of connectors, by site. They concern a site, and none of its servers.
    package var connectorIssues: [String: [HealthIssue]] { facts.connectorIssues() }

    /// By site, the connectors' issues and the open incidents, which outlast the affected server.
    private var siteWideIssues: [String: [HealthIssue]] {
        facts.openIncidentsBySite.merging(connectorIssues, uniquingKeysWith: +)
    }

    /// What the operator of this server's site should look at, this server's issues first.
    package var localSiteIssues: [HealthIssue] {
        var issues = localHealth.issues
        let hasUnsent = issues.contains { $0.code == .unsent }
        for peer in facts.peers where facts.isNeighbour(peer) {
            let health: ServerHealth = peerRules.health(of: peer)
            if health.awaitsFirstEvidence { continue }
            // Neighbours count the same unsent records.
            issues += health.issues.filter { !(hasUnsent && $0.code == .unsent) }
        }
        // Servers of other sites matter only if they ask for their storage key or are incompatible.
        for peer in facts.peers where !peer.keyRequests.isEmpty && !facts.isNeighbour(peer) {
            issues += peerRules.health(of: peer).issues.filter { $0.code == .locked }
        }
        for peer in facts.peers where peer.incompatibility != nil && !facts.isNeighbour(peer) {
            issues += peerRules.health(of: peer).issues.filter { $0.code == .versionIncompatible }
        }
        if case .doubtful(let id) = facts.centre, !facts.thisServer.isCentral,
            let centre = facts.peer(id)
        {
            issues.append(HealthIssue(.suspect, centre.name))
        }
        // A centre whose sites are all offline is not at fault, but its operator should know.
        if facts.thisServer.isCentral, facts.hasMembers, !facts.hasLinks {
            issues.append(HealthIssue(.noPeers, facts.thisServer.name))
        }
        return issues + identityIssues + siteWideIssues[facts.thisServer.status.site, default: []]
    }

    /// `localSiteIssues`, plus the issues of the servers `others` and of their sites. Of a server
    /// at another site, only faults and replication stalls are listed, and only while it is alive.
    package func issues(including others: [ServerHealth]) -> [HealthIssue] {
        let localSite = facts.thisServer.status.site
        let remoteIssues = others.filter {
            $0.status.site != localSite && $0.status.state == .alive
        }
        .flatMap(\.issues)
        let bySite: [String: [HealthIssue]] = siteWideIssues
        let siteWide: [HealthIssue] = Set(others.map(\.status.site)).subtracting([localSite])
            .sorted().flatMap { bySite[$0] ?? [] }
        let faultsAndStalls: [HealthIssue] = remoteIssues.filter {
            $0.code.kind == .fault || $0.code.kind == .stall
        }
        let listedSites: Set<Substring> = Set(others.map { $0.status.site[...] })
        return localSiteIssues + faultsAndStalls + siteWide
            + secondHandIssues.filter { listedSites.contains($0.subject.prefix { $0 != "/" }) }
    }

    /// Issues of other servers that this one has seen first-hand. It reports them because the
    /// centre may not see them: a locked server, say, may ask only a neighbour for its storage key.
    var witnessedIssues: [HealthIssue] {
        let unableToJoin: [HealthIssue] = facts.peers.filter(facts.isNeighbour)
            .flatMap { peerRules.health(of: $0).issues }
            .filter { $0.code == .locked || $0.code == .versionIncompatible }
        return identityIssues + unableToJoin + facts.unreachableNeighbours
    }

    /// The `witnessedIssues` that other servers have reported, unless this one sees them too.
    var secondHandIssues: [HealthIssue] {
        let reported: [HealthIssue] = localRules.reports.witnessedIssues.sorted { $0.key < $1.key }
            .flatMap(\.value).filter { $0.code != .neighbourUnreachable }
        if reported.isEmpty { return [] }
        let subjects: Set<String> = Set(reported.map(\.subject))
        let firstHand: [HealthIssue] =
            identityIssues
            + facts.peers.filter { subjects.contains($0.name) }.flatMap {
                peerRules.health(of: $0).issues
            }
        return reported.filter { !firstHand.contains(where: $0.isSameIssue) }
    }

    /// Servers that await approval, share an enrolment ticket, still run after being replaced, or
    /// have forked their log. Only this server may have the evidence.
    private var identityIssues: [HealthIssue] {
        var issues = facts.unapprovedServers.map {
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
        return issues + facts.forkedServers.map { HealthIssue(.forked, $0) }
    }
}
