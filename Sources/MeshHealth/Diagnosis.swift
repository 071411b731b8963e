// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshDiscovery
internal import MeshEngine
internal import MeshMembership

/// Finds the first cause that keeps a server, a scope or an address from being in sync.
///
/// The result is `inSync` or `relayed` only if no user records are known to be stuck.
package struct Diagnosis {
    /// A clock difference up to this is not reported.
    private static let clockTolerance = Duration.seconds(120)

    private let facts: HealthFacts

    /// Creates a diagnosis from the facts of this server.
    package init(_ facts: HealthFacts) { self.facts = facts }

    /// - Parameter sharesRecords: false if its certificate grants none of the records held here.
    package func server(_ server: ServerFacts, sharesRecords: Bool) -> HealthIssue {
        if let fault = Health.faults(facts).first { return fault }
        if server.id == facts.own.id { return stall() ?? HealthIssue(.inSync, server.name) }
        switch server.standing.state {
        case .revoked: return Health.revocation(of: server)
        case .left: return HealthIssue(.left, server.name)
        case .alive, .suspect, .away: break
        }
        if server.path == .absent { return unlinked(server) }
        if let issue = Health.absence(of: server.standing) { return issue }
        if let issue = Health.stalls(of: server.standing).first { return issue }
        if case .relay(let gateway) = server.path {
            let via: HealthIssue.Value? = gateway.map { .text($0) }
            return stall() ?? HealthIssue(.relayed, server.name, with: [.servers: via])
        }
        if !sharesRecords { return HealthIssue(.noGrant, server.name) }
        if let offset = server.clockOffset, max(offset, .zero - offset) > Self.clockTolerance {
            return HealthIssue(.clockWrong, server.name, with: [.seconds: .seconds(offset)])
        }
        return lag(of: server) ?? stall() ?? inSync(server.name, with: [server])
    }

    /// - Parameter replicas: the servers that may hold the scope, this one included if it may.
    package func scope(_ scope: Scope, replicas: Set<NodeID>, hasPolicy: Bool) -> HealthIssue {
        let name = scope.description
        guard replicas.contains(facts.own.id) else {
            return HealthIssue(.noGrant, name, with: [.servers: .text(facts.own.name)])
        }
        guard hasPolicy else { return HealthIssue(.policyUnknown, name) }
        if let fault = Health.faults(facts).first { return fault }
        if let stall = stall(in: scope) { return stall }
        let others = facts.peers.filter {
            replicas.contains($0.id) && $0.isMember && ($0.isLinked || facts.observes($0))
        }
        let linked = others.filter(\.isLinked)
        guard !linked.isEmpty else { return HealthIssue(.noReplica, name) }
        for replica in others {
            let standing = replica.standing
            if let issue = Health.absence(of: standing) ?? Health.stalls(of: standing).first {
                return issue
            }
        }
        let worst = linked.compactMap(lag).max { $0.number(.count) ?? 0 < $1.number(.count) ?? 0 }
        return worst ?? inSync(name, with: linked)
    }

    /// Diagnoses a dialled address, and the server behind it if the last dial succeeded.
    package func address(_ address: AddressFacts) -> HealthIssue {
        if let failure = Self.failure(of: address, subject: address.address) { return failure }
        if address.dials == 0 { return HealthIssue(.notDialled, address.address) }
        if let peer = address.node.flatMap(facts.peer) { return server(peer, sharesRecords: true) }
        return stall() ?? HealthIssue(.inSync, address.address)
    }

    private func stall(in scope: Scope? = nil) -> HealthIssue? {
        Health.partition(facts, isStrict: true) ?? Health.stalls(facts, in: scope).first
    }

    private func lag(of server: ServerFacts) -> HealthIssue? {
        if server.standing.lack?.count ?? 0 > 0 { return Health.lag(of: server.standing) }
        return server.syncAge == nil ? HealthIssue(.syncPending, server.name) : nil
    }

    private func inSync(_ subject: String, with peers: [ServerFacts]) -> HealthIssue {
        let age: HealthIssue.Value? = peers.compactMap(\.syncAge).max().map { .seconds($0) }
        return HealthIssue(.inSync, subject, with: [.count: .count(peers.count), .seconds: age])
    }

    private func unlinked(_ server: ServerFacts) -> HealthIssue {
        let failed = facts.addresses.filter { $0.node == server.id && $0.failures > 0 }
        // A refusal says more than a timeout.
        let worst = failed.first { $0.lastFailure?.cause != .unreachable } ?? failed.first
        return worst.flatMap { Self.failure(of: $0, subject: server.name) }
            ?? Health.absence(of: server.standing) ?? HealthIssue(.notDialled, server.name)
    }

    private static func failure(of address: AddressFacts, subject: String) -> HealthIssue? {
        guard let failure = address.lastFailure else { return nil }
        return HealthIssue(
            .dialFailed, subject,
            with: [
                .address: .text(address.address), .cause: .text(failure.cause.rawValue),
                .reason: .text(failure.reason), .count: .count(address.failures),
            ])
    }
}
