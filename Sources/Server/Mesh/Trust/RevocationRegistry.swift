// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshCore
internal import MeshIdentity
internal import MeshStore
package import MeshTrust

/// The revocations of servers and tickets. Every method may read the database.
package struct RevocationRegistry: Sendable {
    let writer: StoreWriter
    private var store: StoreReader { writer.reader }

    package func all() throws -> RevocationsView {
        let tickets = Dictionary(
            try store.certificates.latest().map { ($0.node, $0.ticket) },
            uniquingKeysWith: { first, _ in first })
        return RevocationsView(
            meshId: store.identity.root.meshID.description,
            revocations: try store.allRevocations().map { revocation in
                let (ticket, id) = (tickets[revocation.node], revocation.node.description)
                // A revocation of unused tickets names no server.
                let name = revocation.node == .zero ? "-" : String(id.prefix(8))
                return RevocationView(
                    node: ticket?.node ?? name, id: id, site: ticket?.site,
                    createdMs: revocation.created, reason: revocation.reason,
                    document: Hex.encode(revocation.encoded))
            })
    }

    /// The identity of the server that a signed revocation names; nil if there is none.
    package func subject(of encoded: [UInt8]) -> String? {
        let revocation = try? Revocation(decoding: encoded, root: store.identity.root)
        return revocation.flatMap { $0.node == .zero ? nil : $0.node.description }
    }

    /// - Returns: whether it is new here.
    package func apply(_ encoded: [UInt8]) async throws -> Bool {
        let revocation: Revocation
        do throws(TrustError) {
            revocation = try Revocation(decoding: encoded, root: store.identity.root)
        } catch { throw MeshError(.revocationRefused, "\(error)") }
        return try await withCheckedThrowingContinuation { continuation in
            writer.revocations.add(revocation) { continuation.resume(with: $0) }
        }
    }

    /// What an operator needs to sign a revocation: where each log of the server would end. In the
    /// result, `life` is a log's writer generation, and `lists` names the lists of valid commits.
    ///
    /// - Parameter since: milliseconds since 1970 from which its writes are distrusted.
    package func plan(
        for server: Certificate, among peers: [PeerView], since: UInt64?
    ) throws -> RevocationPlanView {
        let (id, site) = (server.node.description, server.ticket.site)
        let neighbours = peers.filter { $0.site == site && $0.id != id && $0.state.isMember }
        return RevocationPlanView(
            node: server.ticket.node, id: id, site: site,
            isSelf: server.node == store.fleetConfig.certificate.node,
            neighbours: neighbours.map(\.node),
            absent: neighbours.filter { $0.state == .away || $0.state == .suspect }.map(\.node),
            unheld: unreadableGrants(of: server),
            logs: try writer.revocations.planCutoffs(of: server.node, before: since).map {
                .init(
                    scope: $0.cutoff.scope.description, life: $0.cutoff.generation.description,
                    through: $0.cutoff.through, known: $0.frontier,
                    lists: $0.cutoff.lists.map { Hex.encode($0) })
            })
    }

    /// The scopes that a server may write and this node does not hold.
    private func unreadableGrants(of server: Certificate) -> [String] {
        let readGrants = store.fleetConfig.certificate.ticket.grants.filter { $0.verb == .read }
        let added = store.fleetConfig.state.withPastGroups(server).groups.filter {
            !server.ticket.groups.contains($0)
        }
        let grants = server.ticket.grants + added.map { Grant(.write, audience: .group($0)) }
        return grants.filter { $0.verb != .read }.filter { grant in
            if case .group(let name) = grant.audience,
                let isMember = store.fleetConfig.certificate.groupOverrides[name]
            {
                return !isMember
            }
            return !readGrants.contains { $0.includesScopes(of: grant) }
        }.map { grant in
            let audience = grant.audience?.description ?? grant.range.map { "@range/\($0)" }
            return "\(grant.namespace ?? "*")\(audience ?? "@*")"
        }
    }
}
