// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshMembership

/// Indexes the servers' health reports by the server that they complain about.
///
/// A server cannot see some of its own problems: if a firewall blocks B's port, only its neighbour
/// A notices, so the evidence about B is in A's report. This type also turns a report's numeric
/// health codes into issues.
struct ReportIndex: Sendable {
    /// For each server that accepts no connection, a neighbour that has tried.
    private var blockedLinkReporters: [ShortID: String] = [:]
    /// At the centre, what the servers of sites report about each other, by subject.
    private(set) var witnessedIssues: [String: [HealthIssue]] = [:]
    private let wallSeconds: UInt64

    init(_ facts: HealthFacts) {
        wallSeconds = facts.wallSeconds
        indexBlockedLink(reportedBy: facts.thisServer.status)
        for peer in facts.peers where peer.status.state == .alive {
            indexBlockedLink(reportedBy: peer.status)
            for issue in facts.thisServer.isCentral ? peer.status.witnessedIssues : []
            where witnessedIssues[issue.subject]?.contains(where: issue.isSameIssue) != true {
                witnessedIssues[issue.subject, default: []].append(issue)
            }
        }
    }

    private mutating func indexBlockedLink(reportedBy server: ObservedServer) {
        guard server.isReportFresh, let target = server.report?.blockedNeighbour else { return }
        blockedLinkReporters[target] = blockedLinkReporters[target] ?? server.fullName
    }

    func linkBlockedIssue(of server: ServerFacts) -> HealthIssue? {
        guard let neighbour = blockedLinkReporters[server.id.short] else { return nil }
        let port: HealthIssue.Value? = server.linkPort.map { .count($0) }
        return HealthIssue(
            .linkBlocked, server.name, with: [.servers: .text(neighbour), .port: port])
    }

    /// Returns a neighbour's complaint that it cannot reach `server`, although the centre sees it
    /// alive. The issue's parameter `servers` names the reporting neighbour.
    func unreachableInSiteIssue(of server: ObservedServer) -> HealthIssue? {
        func isUnreachable(_ issue: HealthIssue) -> Bool { issue.code == .neighbourUnreachable }
        guard server.state == .alive,
            let issue = witnessedIssues[server.fullName]?.first(where: isUnreachable)
        else { return nil }
        // The report may date from before the server came back. Believe it only if the server
        // cannot reach the reporter either, or has been back for long enough.
        let isMutual: Bool = server.witnessedIssues.contains {
            isUnreachable($0) && $0.subject == issue.text(.servers)
        }
        return isMutual || server.inStateFor ?? .zero >= PendingRecords.stallThreshold ? issue : nil
    }

    /// The issue for a health code in a server's report, with the details that the report has.
    func issue(for healthCode: ServerReport.HealthCode, of server: ObservedServer) -> HealthIssue {
        guard let code = healthCode.code else {
            return HealthIssue(
                .unknownTrouble, server.fullName, with: [.cause: .text(healthCode.name)])
        }
        if code == .behind { return HealthIssue(lagOf: server) }
        if code == .unsent, let unsent = server.unsent {
            return HealthIssue(code, server.fullName, records: unsent)
        }
        if code == .diskFull || code == .diskLow, let disk = server.report?.disk {
            return HealthIssue(
                code, server.fullName, with: [.free: .count(disk.free), .total: .count(disk.total)])
        }
        if code == .certificateExpiring, let expiry = server.report?.certificateExpiry {
            let secondsLeft = expiry - min(expiry, wallSeconds)
            return HealthIssue(code, server.fullName, with: [.seconds: .count(secondsLeft)])
        }
        return HealthIssue(code, server.fullName)
    }
}

extension HealthIssue {
    init(lagOf server: ObservedServer) {
        let count = server.lag?.count ?? 0
        self.init(.behind, server.fullName, with: [.count: count > 0 ? .count(count) : nil])
    }

    init(revocationOf server: ServerFacts) {
        let reason = server.revocationReason ?? ""
        self.init(.revoked, server.name, with: [.reason: reason.isEmpty ? nil : .text(reason)])
    }
}
