// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshDiscovery
internal import MeshEngine
internal import MeshHealth
internal import MeshMembership
internal import MeshTrust

// Converts the results of the health assessment to the API's response types (`…View`). In the API,
// `trouble` means health issues, `inStep` means in sync, and an address's `rung` is how it was
// discovered, such as from a seed list or by multicast.

extension [HealthIssue] {
    var views: [IssueView] { map { HealthText($0).view } }
}

extension HealthView {
    init(_ health: ServerHealth) {
        var checks: [String: StableCode<HealthView>] = [:]
        for check in HealthCheck.allCases {
            checks[check.rawValue] = health[check].map { .init(rawValue: $0.rawValue) }
        }
        self.init(
            state: .init(rawValue: health.state.rawValue), checks: checks,
            issues: health.issues.views)
    }
}

extension [ChannelHealth] {
    /// `ok`, `failed`, or the fraction of channels with no work due, such as `2/3`; nil if empty.
    fileprivate var summary: String? {
        if isEmpty { return nil }
        if contains(where: { $0.state == .failed }) { return "failed" }
        let settled = filter(\.state.isSettled).count
        return settled == count ? "ok" : "\(settled)/\(count)"
    }
}

extension PeerView {
    init(
        _ server: FleetSnapshot.Server, _ assessed: ServerHealth, in snapshot: NodeSnapshot,
        isThisServer: Bool
    ) {
        let (ticket, facts) = (server.certificate.ticket, server.facts)
        let status = assessed.status
        self.init(
            node: ticket.node, id: facts.id.description, site: ticket.site,
            role: ticket.isCentral ? "central" : "edge", groups: server.certificate.groups)
        health = facts.isMember ? HealthView(assessed) : nil
        content = assessed.channels.summary
        behind = status.lag?.count
        (unsent, unsentSeconds) = (status.unsent?.count, status.unsent?.seconds)
        diskFreeBytes = status.report?.disk?.free
        guard !isThisServer else {
            (state, version) = (.own, meshVersion)
            carries = snapshot.carriedSites.isEmpty ? nil : snapshot.carriedSites
            return
        }
        state = PeerState(rawValue: status.state.rawValue) ?? .away
        stateSeconds = status.inStateFor?.seconds
        switch facts.path {
        case .link(let address, let isLocal):
            carrier = facts.carrier
            interface = isLocal ? server.link?.origin.interface : nil
            path = carrier.map { "via \($0)" } ?? "\(isLocal ? "lan" : "wan") \(address)"
        case .relay(let gateway) where state != .away: path = "via \(gateway ?? "neighbours")"
        case .relay, .absent: break
        }
        rttSeconds = (snapshot.members[facts.id]?.roundTrip ?? server.link?.roundTrip)?.seconds
        behindSeconds = status.lag?.age.seconds
        lastSyncSeconds = facts.syncAge?.seconds
        lastRound = server.link?.verdict.rawValue
        if let repair = snapshot.syncHistories[facts.id]?.repairs(now: snapshot.at).first {
            repaired = repair.total.received + repair.total.sent
            repairedSeconds = snapshot.at.since(repair.at).seconds
        }
        clockOffsetSeconds = facts.clockOffset?.seconds
        version = status.report?.softwareVersion ?? snapshot.syncStates[facts.id]?.version
        reportSeconds = status.reportAge?.seconds
        trouble = status.healthCodes.map(\.name)
    }
}

extension SiteView {
    init(_ site: SiteHealth) {
        let trouble = site.issues.map { issue in
            let view = HealthText(issue).view
            var trouble = Trouble(
                node: String(issue.subject.drop { $0 != "/" }.dropFirst()),
                code: issue.code == .unknownTrouble ? issue.text(.cause) ?? view.code : view.code,
                detail: view.message)
            trouble.issue = view
            return trouble
        }
        self.init(
            site: site.site, state: .init(rawValue: site.verdict.rawValue),
            stateSeconds: site.outageDuration?.seconds, servers: site.servers.count,
            alive: site.aliveCount, behind: site.lag?.count,
            behindSeconds: site.lag?.age.seconds,
            versions: site.versions,
            trouble: trouble)
        (unsent, unsentSeconds) = (site.unsent?.count, site.unsent?.seconds)
    }
}

extension AddressView {
    init(_ facts: AddressFacts) {
        self.init(
            address: facts.address, rung: .init(rawValue: facts.source.rawValue),
            node: facts.nodeName,
            dials: facts.dials, failures: facts.failuresInARow,
            code: facts.lastFailure.map { .init(rawValue: $0.cause.rawValue) },
            error: facts.lastFailure?.reason)
    }
}

extension WhyView {
    /// The response of `/v1/why`, which gives the reason why `subject` is or is not in sync.
    init(_ subject: String, _ cause: HealthIssue, addresses: [AddressView] = []) {
        // The API's codes must stay stable, so several issue codes map to each of them.
        let code: StableCode<WhyView> =
            switch cause.code {
            case .inSync: .inStep
            case .behind, .unsent, .syncPending, .contentBehind: .behind
            case .clockWrong: .clockSuspect
            case .versionIncompatible: .noCommonVersion
            case .dialFailed: cause.text(.cause).map { .init(rawValue: $0) } ?? .unreachable
            case .notDialled, .noReplica: .unreachable
            default: cause.code.check == .link ? .unreachable : .init(rawValue: cause.code.rawValue)
            }
        let view = HealthText(cause).view
        self.init(subject, code, detail: view.message, next: view.advice)
        (issue, self.addresses) = (view, addresses)
    }
}

extension PendingRecords {
    /// The age as the API reports it; nil if no record is pending.
    var seconds: Double? { count > 0 ? age.seconds : nil }
}
