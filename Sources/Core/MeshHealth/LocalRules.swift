// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshDiscovery
internal import MeshEngine
internal import MeshMembership

/// Assesses the health of this server, from local facts and from the health codes (such as
/// `diskLow`) in the report that it gossips to its peers.
struct LocalRules: Sendable {
    private static let unreadyLimit: Duration = .seconds(60)

    let facts: HealthFacts
    let reports: ReportIndex

    private var name: String { facts.thisServer.name }

    var health: ServerHealth {
        let faults = faults
        let canWrite: Bool = !faults.contains { $0.code.stopsWrites }
        // Content releases are announced in records, so a server that cannot write misses new ones.
        let channels: [ChannelHealth] = facts.content.channels(
            of: facts.thisServer.id, canProgress: canWrite, upFor: nil, now: facts.now
        ).map {
            facts.content.overdueChannels.contains($0.channel) ? $0.markedBehindIfFetching : $0
        }.map {
            canWrite ? $0 : $0.markedUnknownIfSettled
        }
        let rebuilds = facts.rebuildWarnings.map {
            HealthIssue(.databaseRebuilt, name, with: [.reason: .text($0)])
        }
        let localStateIssues: [HealthIssue] = [facts.localStateFailure].compactMap { $0 }.map {
            HealthIssue(.localStateCorrupt, name, with: [.reason: .text($0)])
        }
        let issues: [[HealthIssue]] = [
            rebuilds, faults, localStateIssues, identityIssues,
            issuesIfReported(.certificateExpired), stalls(), connectivityIssues,
            channels.compactMap { $0.issue(of: name) },
            availabilityIssues,
            issuesIfReported(.expiryFailed, .fileMissing, .certificateExpiring, .diskLow),
            standbyIssues, backupIssues, facts.rejections.issues(of: name, at: facts.now),
            // A failed disk explains whatever clients experience.
            canWrite ? facts.clients.issues(of: name, at: facts.now) : [],
            lineIssues, facts.services.flatMap { $0.issues(of: name) },
            canWrite ? [facts.diskForecast?.issue(of: name)].compactMap { $0 } : [],
        ]
        let knowsNewestRelease = canWrite && centreUnreachableIssue(includingSuspect: false) == nil
        var status: ObservedServer = facts.thisServer.status
        if status.lag?.count == 0, mayLackUnreportedRecords { status.lag = nil }
        return ServerHealth(
            status: status, issues: issues.flatMap { $0 }, channels: channels,
            checksWithoutEvidence: knowsNewestRelease ? [] : [.content])
    }

    /// A server learns its lag from reports, which it lacks while it is cut off or new.
    private var mayLackUnreportedRecords: Bool {
        let isIsolated: Bool = !facts.hasLinks && (facts.hasMembers || !facts.thisServer.isCentral)
        return isIsolated || centreUnreachableIssue(includingSuspect: true) != nil
            || facts.firstFillReason != nil
    }

    /// Faults that keep this server from replicating with anyone.
    var faults: [HealthIssue] {
        var issues: [HealthIssue] = []
        if facts.thisServer.status.state == .revoked {
            issues.append(HealthIssue(revocationOf: facts.thisServer))
        }
        issues += issuesIfReported(.diskStalled, .diskReadOnly, .noDescriptors)
        if facts.isDiskFull {
            issues.append(HealthIssue(.diskFull, name, with: [.path: .text(facts.dataDirectory)]))
        }
        if let error = facts.clockError {
            issues.append(HealthIssue(.clockWrong, name, with: [.seconds: .seconds(error)]))
        }
        if facts.corruptRecords > 0 {
            issues.append(HealthIssue(.damaged, name, with: [.count: .count(facts.corruptRecords)]))
        }
        return issues
    }

    /// User records that are stuck on their way from or to this server, in one scope or in all.
    func stalls(in scope: Scope? = nil) -> [HealthIssue] {
        func stall(_ code: HealthIssue.Code, _ all: [Scope: PendingRecords]) -> [HealthIssue] {
            let parts = all.filter { scope == nil || $0.key == scope }
            let total = PendingRecords(sum: parts.values)
            return total.isStalled ? [HealthIssue(code, name, records: total)] : []
        }
        return stall(.unsent, facts.unsent ?? [:]) + stall(.behind, facts.missingRecords)
    }

    /// The issue to report if a network outage separates this site from the central servers.
    ///
    /// - Parameters:
    ///   - includingSuspect: whether a central server that has just stopped responding counts.
    ///   - subject: the server of this site that the issue names; this one by default.
    func centreUnreachableIssue(includingSuspect: Bool, of subject: String? = nil) -> HealthIssue? {
        guard !facts.thisServer.isCentral else { return nil }
        let id: NodeID
        switch facts.centre {
        case .unreachable(let node): id = node
        case .doubtful(let node) where includingSuspect: id = node
        case .doubtful, .reachable, .unknown: return nil
        }
        let centralServer = facts.peer(id)
        let age = centralServer?.status.state == .away ? centralServer?.status.inStateFor : nil
        let unsent = facts.unsent.map { PendingRecords(sum: $0.values).count }
        return HealthIssue(
            .centreUnreachable, subject ?? name,
            with: [
                .servers: centralServer.map { .text($0.name) }, .seconds: age.map { .seconds($0) },
                .count: unsent.map { .count($0) },
            ])
    }

    /// An issue for each of `healthCodes` that is set in this server's own report.
    private func issuesIfReported(_ healthCodes: ServerReport.HealthCode...) -> [HealthIssue] {
        let status = facts.thisServer.status
        return healthCodes.filter { status.healthCodes.contains($0) }
            .map { reports.issue(for: $0, of: status) }
    }

    var firstFillIssue: HealthIssue? {
        facts.firstFillReason.map { HealthIssue(.notReady, name, with: [.reason: .text($0)]) }
    }

    /// Reports when part of a bounded counter is reserved for an unreachable server ("stranded"),
    /// during the first fill, and when `/readyz` has long failed although no fault explains it.
    private var availabilityIssues: [HealthIssue] {
        var issues: [HealthIssue] =
            facts.hasUnusableCounterRights ? [HealthIssue(.stockStranded, name)] : []
        if let firstFillIssue { return issues + [firstFillIssue] }
        let hasFaultExplainingUnreadiness: Bool =
            faults.contains { $0.code != .clockWrong && $0.code != .damaged }
            || !issuesIfReported(.certificateExpired).isEmpty
        if let (reason, since) = facts.notReady, facts.now.since(since) >= Self.unreadyLimit,
            !hasFaultExplainingUnreadiness
        {
            let age: HealthIssue.Value = .seconds(facts.now.since(since))
            issues.append(
                HealthIssue(.notReady, name, with: [.reason: .text(reason), .seconds: age]))
        }
        return issues
    }

    private var standbyIssues: [HealthIssue] {
        guard let (running, expected) = facts.standbys, running < expected else { return [] }
        return [
            HealthIssue(
                .standbyMissing, name, with: [.count: .count(running), .total: .count(expected)])
        ]
    }

    private var backupIssues: [HealthIssue] {
        guard let status = facts.backup, status.isOverdue == true else { return [] }
        return [HealthIssue(.backupOverdue, name, with: [.seconds: status.age.map { .count($0) }])]
    }

    private var connectivityIssues: [HealthIssue] {
        var issues = [
            centreUnreachableIssue(includingSuspect: false),
            reports.linkBlockedIssue(of: facts.thisServer),
        ].compactMap { $0 }
        let seeds = facts.addresses.filter { $0.source == .seed }
        let failing = seeds.filter { $0.failuresInARow >= Engine.seedFailuresMax }
        if facts.centre.isSeedFailureAFault(
            isCentral: facts.thisServer.isCentral, isLinked: facts.hasLinks)
        {
            issues += failing.map { seed in
                HealthIssue(
                    .seedSilent, name,
                    with: [
                        .address: .text(seed.address),
                        .reason: seed.lastFailure.map { .text($0.reason) },
                    ])
            }
        }
        // A central server needs no link, unless it has yet to join a mesh through its seeds.
        let needsLink = !facts.thisServer.isCentral || (!seeds.isEmpty && facts.peers.isEmpty)
        if needsLink, !facts.hasLinks { issues.append(HealthIssue(.noPeers, name)) }
        return issues
    }

    private var lineIssues: [HealthIssue] {
        let uplinks: [ServerFacts] = facts.peers.filter {
            $0.isCentral && $0.isLinked && $0.status.state == .alive
        }
        guard uplinks.allSatisfy({ $0.carrier != nil }), let carrier = uplinks.first?.carrier else {
            return []
        }
        return [HealthIssue(.lineDown, name, with: [.servers: .text(carrier)])]
    }

    private var identityIssues: [HealthIssue] {
        var issues: [HealthIssue] = []
        if let hash = facts.unapprovedFingerprint {
            issues.append(HealthIssue(.approvalPending, name, with: [.fingerprint: .text(hash)]))
        }
        if let count = facts.siteOnlyKeyHolderCount {
            issues.append(HealthIssue(.keyNotEscrowed, name, with: [.count: .count(count)]))
        }
        if facts.isReplaced, facts.thisServer.status.state != .revoked {
            issues.append(HealthIssue(.replaced, name, with: [.path: .text(facts.dataDirectory)]))
        }
        if facts.hasRunningClone { issues.append(HealthIssue(.copied, name)) }
        if let first = facts.contestedSubjects.first {
            let count: HealthIssue.Value = .count(facts.contestedSubjects.count)
            issues.append(
                HealthIssue(.changeConflict, name, with: [.reason: .text(first), .count: count]))
        }
        return issues
    }
}
