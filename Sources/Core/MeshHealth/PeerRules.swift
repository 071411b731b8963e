// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshDiscovery
internal import MeshEngine
internal import MeshMembership

/// Assesses another server, from the health report that it gossips and from what links and probes
/// show. A report has numeric health codes for common conditions, and a list of detailed issues.
struct PeerRules: Sendable {
    /// A lag of up to this many records is no issue, because some are always in transit.
    private static let lagTolerance: UInt64 = 100
    private static let clockTolerance = Duration.seconds(120)
    /// A locked server, which needs its storage key from a peer, requests it every ten seconds.
    private static let keyRequestGap = Duration.seconds(25)

    private let facts: HealthFacts
    private let shared: SharedEvidence
    /// Servers whose last dial found no common protocol version.
    private let incompatible: Set<NodeID>
    /// Sites where part of a bounded counter is unusable, because an unreachable server holds it.
    private let sitesWithStrandedRights: Set<String>
    private let onlineSites: Set<String>

    init(facts: HealthFacts, shared: SharedEvidence) {
        (self.facts, self.shared) = (facts, shared)
        let alive = facts.peers.lazy.map(\.status).filter { $0.state == .alive }
        let home: String = facts.own.status.site
        onlineSites = Set(alive.map(\.site)).union([home])
        sitesWithStrandedRights = Set(
            alive.filter { $0.ownIssues.contains { $0.code == .stockStranded } }.map(\.site)
        ).union(facts.hasStrandedRights ? [home] : [])
        incompatible = Set(
            facts.addresses.filter { $0.lastFailure?.cause == .noCommonVersion }.compactMap(\.node))
    }

    func health(of server: ServerFacts) -> ServerHealth {
        let everything = Set(HealthCheck.allCases)
        guard server.isMember, facts.observes(server) else {
            return ServerHealth(
                status: server.status,
                issues: server.isMember ? [HealthIssue(.notObserved, server.name)] : [],
                channels: [], unproven: everything)
        }
        // A locked server may have asked only a server of its site, which then reports the request.
        let observed: [HealthIssue] = shared.observations[server.name] ?? []
        let locks = locks(of: server).merging(observed.filter { $0.code == .locked })
        let status = corrected(server, isLocked: !locks.isEmpty)
        let reported = reported(by: server)
        let own: [HealthIssue] = status.ownIssues
        let late: [String?] = own.filter { $0.code == .contentBehind }.map { $0.text(.channel) }
        let channels = facts.content.channels(
            of: server.id,
            canProgress: status.state != .away && !reported.contains { $0.code.stopsWrites },
            upFor: status.inStateFor, now: facts.now
        ).map { late.contains($0.channel) ? $0.overdue : $0 }
        // Collect the issues, the likely root cause first.
        var issues: [HealthIssue] = []
        if let reason = server.incompatibility, status.state == .away {
            issues.append(
                HealthIssue(.versionIncompatible, server.name, with: [.reason: .text(reason)]))
        } else if incompatible.contains(server.id), !server.isLinked {
            issues.append(HealthIssue(.versionIncompatible, server.name))
        }
        issues += locks
        if locks.isEmpty, let absence = absence(of: status) { issues.append(absence) }
        if status.state == .alive, let issue = shared.blockage(of: server) {
            issues.append(issue)
        }
        if let issue = shared.split(of: status) { issues.append(issue) }
        issues += reported.filter { $0.code.kind == .fault }
        issues += reported.filter { $0.code.kind != .fault }
        issues += channels.compactMap { $0.issue(of: server.name) }
        if status.state == .alive, let issue = progress(of: server) { issues.append(issue) }
        if status.state == .alive, status.report?.isBackupOverdue == true {
            issues.append(HealthIssue(.backupOverdue, server.name))
        }
        // Ignore reported issues of content channels that are up to date: the report may be older.
        let served: [String?] = channels.filter { $0.state == .current }.map(\.channel)
        issues = issues.merging(own.filter { !served.contains($0.text(.channel)) })
        let isProven = status.state == .alive && status.isReportFresh
        return ServerHealth(
            status: status, issues: issues, channels: channels,
            unproven: isProven ? [] : everything.subtracting([.link]))
    }

    /// The server's status, adjusted where gossip alone would mislead the operator.
    private func corrected(_ server: ServerFacts, isLocked: Bool) -> ObservedServer {
        var status = server.status
        // A locked server connects briefly for each key request, so its time in the `away` state
        // understates the outage. Use the age of its last report instead.
        if isLocked, status.state == .away, let age = status.reportAge {
            status.inStateFor = age
        }
        // The centre's backups and local issues are no concern of a site.
        if server.isCentral, !facts.own.isCentral {
            status.report?.isBackupOverdue = nil
            status.report?.issues = []
        }
        // Gossip may call the centre alive although no path leads there.
        if server.isCentral, !facts.own.isCentral, !server.isLinked, status.state == .alive {
            switch facts.centre {
            case .unreachable: (status.state, status.inStateFor) = (.away, nil)
            case .doubtful: status.state = .suspect
            case .reachable, .unknown: break
            }
        }
        return status
    }

    /// Reports requests for a storage key, unless the server has stopped asking and runs again.
    private func locks(of server: ServerFacts) -> [HealthIssue] {
        server.keyRequests.filter { request in
            request.age <= Self.keyRequestGap
                || server.status.reportAge.map { $0 >= request.age } ?? true
        }
        .map { HealthIssue(.locked, server.name, with: [.address: .text($0.address)]) }
    }

    /// How far its clock is ahead, if the link shows that. A site never judges the centre's clock.
    private func clockError(of server: ServerFacts) -> Duration? {
        guard facts.clockError == nil, facts.own.isCentral || !server.isCentral,
            let offset = server.clockOffset, max(offset, .zero - offset) > Self.clockTolerance
        else { return nil }
        return offset
    }

    private func reported(by server: ServerFacts) -> [HealthIssue] {
        // Omit `linkBlocked`, which is shown on the server that cannot be reached. Omit
        // `seedSilent` once the centre is found, as an unresponsive seed address then does no harm.
        let hasCentre = facts.own.isCentral ? !server.isCentral : facts.centre.hasPath
        let offset = clockError(of: server)
        let healthCodes = server.status.healthCodes.filter {
            $0 != .linkBlocked && !($0 == .seedSilent && hasCentre)
                && !($0 == .clockWrong && offset != nil)
        }
        var issues = healthCodes.map { shared.issue(for: $0, of: server.status) }
        if let offset {
            issues.append(HealthIssue(.clockWrong, server.name, with: [.seconds: .seconds(offset)]))
        }
        return issues.filter(\.code.stopsWrites) + issues.filter { !$0.code.stopsWrites }
    }

    /// The issue of a responding server that lags, has no fresh report, or has an unknown lag.
    private func progress(of server: ServerFacts) -> HealthIssue? {
        let status = server.status
        if let lag = status.lag, lag.count > Self.lagTolerance,
            !status.healthCodes.contains(.behind),
            server.syncAge ?? status.inStateFor ?? .zero >= PendingRecords.stallThreshold
        {
            return HealthIssue(lagOf: status)
        }
        guard status.isReportFresh else {
            let age: HealthIssue.Value? = status.reportAge.map { .seconds($0) }
            return HealthIssue(.silent, server.name, with: [.seconds: age])
        }
        return status.lag == nil ? HealthIssue(.syncPending, server.name) : nil
    }

    /// The issue of a server that does not respond. Its last reported problems may explain why.
    private func absence(of server: ObservedServer) -> HealthIssue? {
        switch server.state {
        case .suspect: return HealthIssue(.suspect, server.fullName)
        case .away:
            var last = server.report?.healthCodes.filter { $0 != .linkBlocked }.map(\.name) ?? []
            for issue in server.report?.issues ?? []
            where issue.subject.isEmpty && !last.contains(issue.code) {
                last.append(issue.code)
            }
            var cause: String? = onlineSites.contains(server.site) ? nil : HealthIssue.siteOffline
            if sitesWithStrandedRights.contains(server.site) {
                cause = HealthIssue.Code.stockStranded.rawValue
            }
            return HealthIssue(
                .away, server.fullName,
                with: [
                    .seconds: server.inStateFor.map { .seconds($0) },
                    .reason: last.isEmpty ? nil : .text(last.joined(separator: ", ")),
                    .cause: cause.map { .text($0) },
                ])
        case .alive, .left, .revoked: return nil
        }
    }
}
