// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshMembership

/// Findings that depend on several servers, and the rules that apply alike to every server.
struct SharedEvidence: Sendable {
    /// For each server that accepts no connection, a neighbour that has tried.
    private var blocked: [ShortID: String] = [:]
    private let wallSeconds: UInt64

    init(_ facts: HealthFacts) {
        wallSeconds = facts.wallSeconds
        note(blockedBy: facts.own.standing)
        for peer in facts.peers where peer.standing.state == .alive {
            note(blockedBy: peer.standing)
        }
    }

    private mutating func note(blockedBy server: ServerStanding) {
        guard server.isReportFresh, let target = server.report?.blockedNeighbour else { return }
        blocked[target] = blocked[target] ?? server.fullName
    }

    func blockage(of server: ServerFacts) -> HealthIssue? {
        guard let neighbour = blocked[server.id.short] else { return nil }
        let port: HealthIssue.Value? = server.port.map { .count($0) }
        return HealthIssue(
            .linkBlocked, server.name, with: [.servers: .text(neighbour), .port: port])
    }

    /// The issue for a trouble in a server's report, with the details that the report has.
    func issue(for trouble: ServerReport.Trouble, of server: ServerStanding) -> HealthIssue {
        guard let code = trouble.code else {
            return HealthIssue(
                .unknownTrouble, server.fullName, with: [.cause: .text(trouble.name)])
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
            let left = expiry - min(expiry, wallSeconds)
            return HealthIssue(code, server.fullName, with: [.seconds: .count(left)])
        }
        return HealthIssue(code, server.fullName)
    }
}

extension HealthIssue {
    init(lagOf server: ServerStanding) {
        let count = server.lack?.count ?? 0
        self.init(.behind, server.fullName, with: [.count: count > 0 ? .count(count) : nil])
    }

    init(revocationOf server: ServerFacts) {
        let reason = server.revocationReason ?? ""
        self.init(.revoked, server.name, with: [.reason: reason.isEmpty ? nil : .text(reason)])
    }
}
