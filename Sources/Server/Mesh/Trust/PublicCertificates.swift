// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
package import MeshAPI
internal import MeshCore
internal import MeshCrypto
internal import MeshEngine
internal import MeshHealth
internal import MeshMembership
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Carries a public certificate from the centre to one site's servers, and their receipts back.
///
/// Every method may read the database.
package struct PublicCertificates: Sendable {
    /// The current order, as far as this server can read it.
    package struct Delivery: Sendable {
        package let id: String
        /// The certificates in DER; nil if the order is a removal.
        package let chain: [UInt8]?
        /// The private key in PEM; nil until this server has a slot.
        package let key: [UInt8]?
        let order: PublicCertificateOrder
        let secret: Bytes32?
    }

    private static let orderKey: String = "tls/public"

    let sources: FleetSources
    let records: TLSRecords
    private var store: StoreReader { sources.store }

    /// Seals the key to the site's members. The plain key is stored nowhere.
    package func install(chain: [UInt8], key: [UInt8]) async throws {
        let members: [Certificate] = try await self.members().map(\.certificate)
        let former: [Certificate] = try certificates()
            .filter { certificate in !members.contains { $0.node == certificate.node } }
            .flatMap { try store.certificates.all(of: $0.node) }
        try await send(.installing(chain: chain, key: key, on: members, excluding: former))
    }

    package func remove() async throws { try await send(PublicCertificateOrder()) }

    /// Nil also if the order was overwritten, because a new one is the repair.
    package func installedChain() throws -> [UInt8]? {
        do { return try order()?.chain.map { Array($0) } } catch let error as MeshError
            where error.code == .forbidden
        { return nil }
    }

    /// The certificates that the members present without a public one, as they have published them.
    package func meshCertificates() async throws -> [[UInt8]] {
        try await members().compactMap { try records.certificates(of: $0.certificate.node) }
    }

    package func status() async throws -> PublicCertificateView {
        let members: [FleetSnapshot.Server] = try await self.members()
        guard let order = try self.order() else {
            return PublicCertificateView(chain: nil, servers: [])
        }
        let servers: [PublicCertificateView.Server] = try members.map { member in
            let receipt = try self.receipt(of: member.certificate.node, for: order)
            let state: String
            if let fault = receipt?.fault {
                state = fault == .noKey ? "waiting" : "failed"
            } else if receipt != nil {
                state = order.chain == nil ? "removed" : "installed"
            } else {
                state = member.facts.status.state == .alive ? "waiting" : "unknown"
            }
            return PublicCertificateView.Server(
                node: member.certificate.ticket.node, state: state, reason: receipt?.fault?.reason)
        }
        return PublicCertificateView(chain: order.chain, servers: servers)
    }

    /// Nil if the centre has never sent an order.
    package func delivery() throws -> Delivery? {
        guard let order = try self.order() else { return nil }
        let own: String = store.identity.certificate.node.description
        let shared: [PublicCertificateOrder.Slots] = try certificates().compactMap {
            try receipt(of: $0.node, for: order)?.slots
        }
        let opened = order.open(
            ([order.slots] + shared).compactMap { $0[own] }, with: store.identity.linkKey)
        return Delivery(
            id: order.id, chain: order.chain.map { Array($0) }, key: opened?.key, order: order,
            secret: opened?.secret)
    }

    /// The names that the site's servers have or had.
    package func serverNames() throws -> [String] { try certificates().map(\.ticket.node) }

    /// Publishes this server's receipt, unless it is unchanged.
    package func confirm(_ delivery: Delivery, fault: PublicCertificateFault?) async throws {
        let own: NodeID = store.identity.certificate.node
        let last: PublicCertificateReceipt? = try receipt(of: own, for: delivery.order)
        let members: [Certificate] = try await self.members().map(\.certificate)
        let slots: PublicCertificateOrder.Slots? = delivery.secret.map {
            delivery.order.sharing($0, with: members, keeping: last?.slots ?? [:])
        }
        let new = PublicCertificateReceipt(order: delivery.id, fault: fault, slots: slots ?? [:])
        guard new != last else { return }
        try await records.write(Array(try JSONEncoder().encode(new)), to: Self.key(of: own))
    }

    private static func key(of node: NodeID) throws -> RecordKey {
        try RecordKey("\(orderKey)/\(node)")
    }

    private func send(_ order: PublicCertificateOrder) async throws {
        try Inquiries.requireCentre(store, "sends certificates")
        guard try await !members().isEmpty else {
            throw MeshError(.notFound, "found no server of site '\(records.site)'")
        }
        try await records.write(
            Array(try JSONEncoder().encode(order)), to: RecordKey(Self.orderKey))
    }

    /// Throws if the record has no valid version, because the site's servers can write it too.
    private func order() throws -> PublicCertificateOrder? {
        guard let state = try store.get(RecordKey(Self.orderKey), in: records.scope) else {
            return nil
        }
        for version in state.versions {
            let author: [Certificate] = try store.certificates.all(of: version.dot.author.node)
            guard author.contains(where: { Inquiries.maySend($0) }) else { continue }
            return try JSONDecoder().decode(
                PublicCertificateOrder.self, from: Data(version.record.body))
        }
        throw MeshError(
            .forbidden,
            "a server that is not central has overwritten the public certificate of \(records.site)"
        )
    }

    /// A receipt that this version cannot decode confirms nothing.
    private func receipt(of node: NodeID, for order: PublicCertificateOrder) throws
        -> PublicCertificateReceipt?
    {
        let versions: [StoredVersion] = try records.versions(of: Self.key(of: node))
        return versions.filter { $0.dot.author.node == node }.compactMap {
            try? JSONDecoder().decode(PublicCertificateReceipt.self, from: Data($0.record.body))
        }.first { $0.order == order.id }
    }

    private func certificates() throws -> [Certificate] {
        try store.certificates.latest().filter { $0.ticket.site == records.site }
    }

    private func members() async throws -> [FleetSnapshot.Server] {
        let snapshot = await FleetSnapshot(sources, certificates: try certificates())
        return snapshot.servers.filter(\.facts.isMember)
    }
}
