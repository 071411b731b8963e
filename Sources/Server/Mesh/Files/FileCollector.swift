// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshMembership
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Deletes the chunks that no head needs, however the head went. It runs on a reader thread.
struct FileCollector: Sendable {
    /// When each orphaned copy of a scope was first seen.
    private typealias Sightings = [FileCopy: Instant]

    private static let sightingsMax: Int = 10_000
    /// The writer loads each chunk that it deletes.
    private static let deletionsPerWrite: Int = 16
    /// A round reads every marker. Resting this many times as long bounds its share of a core.
    private static let restFactor: Int = 20

    let store: Store
    let uploads: ActiveUploads
    let engine: EngineHandle
    let grace: Duration

    /// Runs until the task is cancelled.
    func run() async {
        var sightings: [Scope: Sightings] = [:]
        var rest: Duration = .zero
        while (try? await Task.sleep(for: min(max(grace / 2, rest), grace * 6))) != nil {
            guard !store.accessScopes.isNewOrRestored else { continue }
            let (start, node) = (ContinuousClock.now, await engine.snapshot())
            let earlier: [Scope: Sightings] = exchange(&sightings, with: [:])
            for scope in writableScopes() where !Task.isCancelled {
                do {
                    sightings[scope] = try await sweep(scope, earlier[scope] ?? [:], node: node)
                } catch {
                    if Task.isCancelled { return }
                    store.report(operation: "free the space of deleted files", error: error)
                }
            }
            rest = start.duration(to: .now) * Self.restFactor
        }
    }

    private func writableScopes() -> [Scope] {
        store.attempt("find the namespaces with files") {
            try store.scopes().filter { scope in
                guard !scope.isOfMesh, !store.fleet.isWithdrawn(scope),
                    let policy = try store.policies.current(of: scope.namespace),
                    try !store.repairs.isRepairing(scope)
                else { return false }
                return policy.merge == .register && policy.has(scope)
                    && policy.admits([store.fleet.certificate], to: scope)
            }
        } ?? []
    }

    /// Returns the orphans that are not due yet.
    private func sweep(
        _ scope: Scope, _ earlier: Sightings, node: NodeSnapshot
    ) async throws -> Sightings {
        let parts = FileParts(of: scope, in: store)
        var (waiting, next): (Sightings, [UInt8]?) = ([:], FileCopy.markerPrefix)
        while let start = next {
            try Task.checkCancellation()
            // This precedes the read, which may miss the head of an upload that ends meanwhile.
            let unfinished: Set<FileCopy> = uploads.unfinished
            let page = try parts.orphans(after: start)
            next = page.next
            for orphan in page.found
            where !unfinished.contains(orphan.copy) && isResponsible(for: orphan, in: scope) {
                if let since = earlier[orphan.copy], isDue(orphan, since: since, node: node) {
                    try await delete(orphan.copy, from: parts)
                } else if waiting.count < Self.sightingsMax {
                    waiting[orphan.copy] = earlier[orphan.copy] ?? node.at
                }
            }
            await Task.yield()
        }
        return waiting
    }

    /// In a shared scope, every site of the fleet would otherwise write the same tombstones.
    private func isResponsible(for orphan: FileParts.Orphan, in scope: Scope) -> Bool {
        if case .site = scope.audience { return true }
        let own: Certificate = store.identity.certificate
        return own.ticket.isCentral || orphan.author.node == own.node
            || orphan.successors.contains(own.node)
    }

    private func isDue(_ orphan: FileParts.Orphan, since: Instant, node: NodeSnapshot) -> Bool {
        let member: Member? = node.members[orphan.author.node]
        let writer: OrphanedCopy.Writer =
            if orphan.author.node == store.author.node {
                orphan.author == store.author ? .thisGeneration : .earlierGeneration
            } else {
                member?.state == .left || member?.state == .revoked ? .formerServer : .otherServer
            }
        return OrphanedCopy(writer: writer, isClosed: orphan.isClosed).isDue(
            age: node.at.since(since), grace: grace,
            hasSynced: hasSynced(with: member?.site ?? store.site, since: since, node: node))
    }

    /// A head leaves its writer through a server of the same site or of the centre.
    private func hasSynced(with site: String, since: Instant, node: NodeSnapshot) -> Bool {
        let others: [Member] = node.members.values.filter {
            $0.node != store.author.node && $0.state != .left && $0.state != .revoked
        }
        let hasCentre: Bool =
            store.identity.certificate.ticket.isCentral
            || others.contains { $0.isCentral && $0.state == .alive }
        return hasCentre && (others.isEmpty || !node.peers.isEmpty)
            && others.allSatisfy { $0.site != site || $0.state == .alive }
            && node.peers.allSatisfy { peer in peer.exchange.inStep.map { $0 > since } ?? false }
    }

    /// The marker goes last, so that the next round finishes an interrupted deletion.
    private func delete(_ copy: FileCopy, from parts: FileParts) async throws {
        let keys: [RecordKey] = try parts.chunkKeys(of: copy) + [copy.marker]
        for start in stride(from: 0, to: keys.count, by: Self.deletionsPerWrite) {
            let writes: [Write] = keys[start...].prefix(Self.deletionsPerWrite).map {
                Write(Write.Effect.delete, $0)
            }
            _ = try await store.write(WriteRequest(scope: parts.scope, writes: writes))
        }
    }
}
