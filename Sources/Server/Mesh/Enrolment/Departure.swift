// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshCrypto
internal import MeshEngine
internal import MeshStore
internal import MeshTrust

/// Takes this server out of the mesh for good, once a peer holds everything that it holds.
struct Departure: Sendable {
    /// The announcement needs this long to reach the peers before the sockets close.
    private static let lingerTime: Duration = .milliseconds(500)

    let storage: any StorageMaintenance
    let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    let directory: DataDirectory
    let engine: EngineHandle
    let shards: ShardService
    let state: DepartureState
    let lifecycle: Lifecycle
    let clock: any NodeClock

    /// Hands over and leaves. Writes are refused meanwhile, because they might never reach a peer.
    ///
    /// - Parameter isForced: whether to leave even if no peer holds everything.
    /// - Returns: the peer that holds everything, or the shards of the centre that together do. It
    ///   is nil if the departure had to be forced.
    func leave(isForced: Bool) async throws(MeshError) -> String? {
        try state.begin()
        let target: String?
        do {
            if !isForced, store.identity.certificate.ticket.isCentral, shards.map.isSharded {
                let handOver = ShardHandOver(writer: writer, engine: engine, service: shards)
                target = try await handOver.run().joined(separator: ", ")
            } else {
                writer.refuseWrites(true)
                target = await name(of: try await handOver(isForced: isForced))
            }
            // Mark this server's rows in the remote database for removal. After a forced departure
            // they stay, because they may be the only copy of some records.
            if store.leasedStore != nil {
                try directory.remoteStore.set(.removeStore, to: !isForced)
            }
            try directory.markLeft()
            // Record the departure in the database too, or a standby would bring this server back.
            storage.identityChanged()
        } catch {
            engine.post(.cancelDeparture)
            state.end(hasLeft: false)
            writer.refuseWrites(false)
            throw MeshError(.notHandedOver, "\(error)")
        }
        state.end(hasLeft: true)
        engine.post(.leave)
        try? await clock.sleep(for: Self.lingerTime)
        lifecycle.leave()
        return target
    }

    /// Returns the response to the centre's order to leave, or throws the refusal. The order needs
    /// a revoke key, so that a stolen central server cannot close the sites.
    ///
    /// - Parameter order: the signature of this server's ID, in hexadecimal.
    func admit(_ order: String) throws -> [String: Int] {
        let root: RootDocument = store.identity.root
        let own: [UInt8] = Array(store.identity.certificate.node.description.utf8)
        guard let signature = Hex.decode(order).flatMap({ Signature($0) }),
            root.revokeKeys.map({ VerifyingKey($0) }).contains(where: {
                $0.isValid && $0.verify(signature, of: own, for: .departure, in: root.meshID)
            })
        else { throw MeshError(.forbidden, "no current revoke key has signed the order to leave") }
        return ["v": meshAPIVersion]
    }

    /// Call this once the response to the order is stored, because leaving refuses all writes.
    func begin() {
        Task(executorPreference: store.readers) {
            await store.attempt("leave the mesh") { _ = try await leave(isForced: false) }
        }
    }

    private func handOver(isForced: Bool) async throws -> NodeID? {
        // Jobs run in order, so every accepted write is stored once this one returns.
        do { _ = try await writer.ingest([]) } catch { if !isForced { throw error } }
        if !isForced { try await requireEscrowOwnersLinked() }
        // No peer syncs a group that this site has left, so only its unsent records matter. If
        // those are unknown, any of its records may be unsent.
        let unsent = await engine.snapshot().unsent
        let scopes: [Scope] = try store.scopes().filter {
            !store.fleetConfig.isWithdrawn($0) || unsent == nil || unsent?[$0] != nil
        }
        let request: Input = .handOver(scopes: scopes, isForced: isForced)
        switch await state.decision(after: { engine.post(request) }) {
        case .to(let peer): return peer
        case .toNobody: return nil
        case .refused:
            throw MeshError(
                .notHandedOver,
                "no linked peer is known to have all of this server's data, so leaving could lose records (run: meshctl peers, or leave with --force)"
            )
        }
    }

    /// Throws if this server keeps the storage key of an unlinked peer, as it may be the only copy.
    private func requireEscrowOwnersLinked() async throws {
        let linked = Set(await engine.snapshot().peers.map(\.certificate.node))
        let own: NodeID = store.identity.certificate.node
        let departures: [NodeID: [UInt8]] = try store.peers.departures()
        let absent = try store.escrowedKeys.owners().filter {
            $0 != own && !linked.contains($0) && !store.revoked.contains($0)
                && departures[$0] == nil
        }
        if absent.isEmpty { return }
        let names: String = absent.map { $0.description.prefix(8) }.sorted().joined(separator: ", ")
        throw MeshError(
            .notHandedOver,
            "this server holds the escrowed encryption keys of \(absent.count) servers that are not linked (\(names)); start them first, or leave with --force"
        )
    }

    private func name(of node: NodeID?) async -> String? {
        guard let node else { return nil }
        let peers: [PeerStatus] = await engine.snapshot().peers
        return peers.first { $0.certificate.node == node }?.certificate.ticket.node ?? "\(node)"
    }
}
