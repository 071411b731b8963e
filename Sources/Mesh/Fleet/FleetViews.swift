// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshDiscovery
internal import MeshEngine
internal import MeshHealth
internal import MeshMembership
internal import MeshTrust

extension [HealthIssue] {
    var views: [IssueView] { map { HealthText($0).view } }
}

extension PeerView {
    init(_ server: FleetSurvey.Server, in snapshot: NodeSnapshot, isOwn: Bool) {
        let (ticket, facts) = (server.certificate.ticket, server.facts)
        let standing = facts.standing
        self.init(
            node: ticket.node, id: facts.id.description, site: ticket.site,
            role: ticket.isCentral ? "central" : "edge", groups: server.certificate.groups)
        behind = standing.lack?.count
        (unsent, unsentSeconds) = (standing.unsent?.count, standing.unsent?.seconds)
        guard !isOwn else {
            (state, version) = (.own, meshVersion)
            return
        }
        state = PeerState(rawValue: standing.state.rawValue) ?? .away
        stateSeconds = standing.inStateFor?.seconds
        switch facts.path {
        case .link(let address, let isLocal): path = "\(isLocal ? "lan" : "wan") \(address)"
        case .relay(let gateway): path = "via \(gateway ?? "neighbours")"
        case .absent: break
        }
        rttSeconds = (snapshot.members[facts.id]?.roundTrip ?? server.link?.roundTrip)?.seconds
        behindSeconds = standing.lack?.age.seconds
        lastSyncSeconds = facts.syncAge?.seconds
        clockOffsetSeconds = facts.clockOffset?.seconds
        version = standing.report?.program ?? snapshot.exchanges[facts.id]?.version
        reportSeconds = standing.reportAge?.seconds
        trouble = standing.troubles.map(\.name)
        diskFreeBytes = standing.report?.disk?.free
    }
}

extension SiteView {
    init(_ site: SiteStanding) {
        let servers = site.servers
        let trouble = Health.issues(of: site).map { issue in
            let view = HealthText(issue).view
            var trouble = Trouble(
                node: String(issue.subject.dropFirst(site.site.count + 1)),
                code: issue.code == .unknownTrouble ? issue.text(.cause) ?? view.code : view.code,
                detail: view.message)
            trouble.issue = view
            return trouble
        }
        self.init(
            site: site.site, state: .init(rawValue: site.verdict.rawValue),
            stateSeconds: site.inVerdictFor?.seconds, servers: servers.count,
            alive: servers.count { $0.state == .alive }, behind: site.lack?.count,
            behindSeconds: site.lack?.age.seconds,
            versions: Set(servers.compactMap(\.report?.program)).filter { !$0.isEmpty }.sorted(),
            trouble: trouble)
        (unsent, unsentSeconds) = (site.unsent?.count, site.unsent?.seconds)
    }
}

extension AddressView {
    init(_ facts: AddressFacts) {
        self.init(
            address: facts.address, rung: .init(rawValue: facts.source.rawValue),
            node: facts.nodeName,
            dials: facts.dials, failures: facts.failures,
            code: facts.lastFailure.map { .init(rawValue: $0.cause.rawValue) },
            error: facts.lastFailure?.reason)
    }
}

extension WhyView {
    init(_ subject: String, _ cause: HealthIssue, addresses: [AddressView] = []) {
        // The released codes are coarser than the issue codes.
        let code: StableWord<WhyView> =
            switch cause.code {
            case .inSync: .inStep
            case .relayed: .relayed
            case .behind, .unsent, .syncPending: .behind
            case .revoked: .revoked
            case .left: .left
            case .noGrant: .noGrant
            case .policyUnknown: .policyUnknown
            case .diskFull: .diskFull
            case .clockWrong: .clockSuspect
            case .damaged: .damaged
            case .dialFailed: cause.text(.cause).map { .init(rawValue: $0) } ?? .unreachable
            default: .unreachable
            }
        let view = HealthText(cause).view
        self.init(subject, code, detail: view.message, next: view.advice)
        (issue, self.addresses) = (view, addresses)
    }
}

extension PendingRecords {
    /// The age for the API, which has none when nothing waits.
    var seconds: Double? { count > 0 ? age.seconds : nil }
}
