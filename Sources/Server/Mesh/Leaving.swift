// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// How far a node is with leaving its mesh.
enum LeavePhase: Sendable {
    /// Nobody has asked.
    case stays
    /// Somebody has asked; he waits for the engine's answer where there is one to wake.
    case asks(CheckedContinuation<HandOver, Never>?)
    /// It has left; nothing is taken any more.
    case left
}

extension MeshNode {
    /// Takes this node out of the mesh for good: once a peer holds everything that it holds, all
    /// are told, and `run` returns. Nothing starts again on this data directory.
    ///
    /// From the first moment on apps' writes are refused, since what is taken while a peer is
    /// compared would be handed to nobody. Where the node stays they are taken again.
    ///
    /// - Parameter isForced: leaves even where nobody holds all that this node holds.
    /// - Returns: the name of the peer that holds everything, or nil where that was forced. In a
    ///   partitioned centre, the partitions that together do.
    package func leave(isForced: Bool) async throws(MeshError) -> String? {
        try beginLeaving()
        let heir: String?
        do {
            if !isForced, certificate.ticket.isCentral, partitions.map.isPartitioned {
                heir = try await PartitionHandOver(node: self).run().joined(separator: ", ")
            } else {
                store.refuseWrites(true)
                heir = await name(of: try await handOver(isForced: isForced))
            }
            try configuration.directory.markLeft()
            // A standby has a data directory of its own, and would bring this server back.
            storage.identityChanged()
        } catch {
            post(.stay)
            leaving.withLock { $0 = .stays }
            store.refuseWrites(false)
            throw MeshError(.notHandedOver, "\(error)")
        }
        leaving.withLock { $0 = .left }
        post(.leave)
        // The words go out before the sockets close.
        try? await Task.sleep(for: .milliseconds(500))
        hasLeft.withLock { $0 = true }
        return heir
    }

    private func beginLeaving() throws(MeshError) {
        let obstacle: String? = leaving.withLock { phase in
            switch phase {
            case .stays:
                phase = .asks(nil)
                return nil
            case .asks:
                return "this server is already leaving; wait for that request to finish"
            case .left: return "this server has left the mesh"
            }
        }
        if let obstacle { throw MeshError(.notHandedOver, obstacle) }
    }

    /// - Returns: the peer that holds everything, or nil where nobody does and that was forced.
    private func handOver(isForced: Bool) async throws -> NodeID? {
        // What was accepted before is in the store once this is answered: jobs are done in order.
        do { _ = try await store.ingest([]) } catch { if !isForced { throw error } }
        if !isForced { try await lookAtWards() }
        // No peer compares a former group, so its scopes can only be left once they are drained.
        let unsent = await snapshot().unsent ?? [:]
        let scopes = try store.scopes().filter { !store.fleet.isWithdrawn($0) || unsent[$0] != nil }
        let answer = await withCheckedContinuation { continuation in
            leaving.withLock { $0 = .asks(continuation) }
            // Where nothing is taken any more, the node ends.
            if !post(.handOver(scopes: scopes, isForced: isForced)) { handedOver(.refused) }
        }
        switch answer {
        case .to(let heir): return heir
        case .toNobody: return nil
        case .refused:
            throw MeshError(
                .notHandedOver,
                "no linked peer is known to have all of this server's data, so leaving could lose records (run: meshctl peers, or leave with --force)"
            )
        }
    }

    /// Servers that are locked may have their key from this one alone.
    private func lookAtWards() async throws {
        let linked = Set(await snapshot().peers.map(\.certificate.node))
        let own = store.identity.certificate.node
        let absent = try store.deposits.wards().filter {
            $0 != own && !linked.contains($0) && !store.revocations.isRevoked($0)
        }
        guard absent.isEmpty else {
            throw MeshError(
                .notHandedOver,
                "this server holds the escrowed encryption keys of \(absent.count) servers that are not linked (\(absent.map { "\($0.description.prefix(8))" }.sorted().joined(separator: ", "))); start them first, or leave with --force"
            )
        }
    }

    /// The engine's answer goes to whoever asked.
    func handedOver(_ answer: HandOver) {
        let asked: CheckedContinuation<HandOver, Never>? = leaving.withLock { phase in
            guard case .asks(let continuation) = phase else { return nil }
            phase = .asks(nil)
            return continuation
        }
        asked?.resume(returning: answer)
    }

    private func name(of heir: NodeID?) async -> String? {
        guard let heir else { return nil }
        let peers = await snapshot().peers
        return peers.first { $0.certificate.node == heir }?.certificate.ticket.node ?? "\(heir)"
    }
}
