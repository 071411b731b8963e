// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshMembership
internal import MeshReplication
internal import MeshRules
internal import MeshRuntime
internal import MeshStore
internal import MeshTrust

/// The garbage collector for files. It runs on a reader thread.
///
/// Each upload stores a `FileCopy`: the content as chunk records, plus a marker record by which the
/// collector finds the chunks. The file's head record points to the current copy.
///
/// A failed upload or a deleted file leaves an orphan, which is a copy that no head points to. The
/// collector deletes orphans after a grace period.
///
/// A head can also lose its content. Suppose that server A deletes or replaces a file, and the old
/// copy is collected. Revoking A undoes A's writes, so the old head comes back. The collector then
/// restores the content.
struct FileCollector: Sendable {
    /// The copies of one scope that still need work, and when each problem was first seen.
    private struct PendingCopies {
        var orphans: [FileCopy: Instant] = [:]
        var headsWithoutContent: [FileCopy: Instant] = [:]
        /// The change-feed position before the last round, if that round left nothing to do.
        var cleanAt: FeedPosition?
    }

    private static let pendingMax: Int = 10_000
    /// Deletions come in small batches, because the writer loads each chunk that it deletes.
    private static let deletionsPerWrite: Int = 16

    let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    let uploads: ActiveUploads
    let engine: EngineHandle
    let grace: Duration

    /// Runs until the task is cancelled. It is throttled because a round reads every marker.
    func run(on scheduler: some JobScheduler) async {
        var pending: [Scope: PendingCopies] = [:]
        var lackedContent: Bool = false
        var centreAliveSince: Instant?
        await scheduler.run(every: grace / 2, .throttled(factor: 20, limit: grace * 6)) {
            // A new or restored database may lack heads until it has caught up with a peer.
            guard !store.accessScopes.isNewOrRestored else { return }
            let mesh = await engine.snapshot()
            centreAliveSince = isCentreAlive(mesh) ? (centreAliveSince ?? mesh.at) : nil
            let centreAliveFor: Duration = centreAliveSince.map(mesh.at.since) ?? .zero
            let scopes = try writableScopes()
            let earlierByScope: [Scope: PendingCopies] = exchange(&pending, with: [:])
            for scope in scopes where !Task.isCancelled {
                let earlier: PendingCopies = earlierByScope[scope] ?? PendingCopies()
                // If `sweep` is skipped or fails, remember missing content but forget the orphans.
                pending[scope] = PendingCopies(headsWithoutContent: earlier.headsWithoutContent)
                do {
                    if try store.repairs.isIncomplete(scope) { continue }
                    pending[scope] = try await sweep(
                        scope, earlier, mesh: mesh, centreAliveFor: centreAliveFor)
                } catch {
                    if Task.isCancelled { return }
                    store.report(operation: "free the space of deleted files", error: error)
                }
            }
            let lacksContent: Bool = pending.values.contains { scope in
                scope.headsWithoutContent.values.contains { mesh.at.since($0) >= grace }
            }
            if lacksContent != lackedContent {
                engine.post(.maintenance(.fileContentMissing(lacksContent)))
            }
            lackedContent = lacksContent
        } onFailure: {
            store.report(operation: "find the namespaces with files", error: $0)
        }
    }

    private func writableScopes() throws -> [Scope] {
        try store.scopes().filter { scope in
            guard !scope.isBuiltIn, !store.fleetConfig.isWithdrawn(scope),
                let policy = try store.policies.current(of: scope.namespace)
            else { return false }
            return policy.merge == .register && policy.has(scope)
                && policy.admits([store.fleetConfig.certificate], to: scope)
        }
    }

    /// Runs one round over a scope, and returns what is left for later rounds.
    private func sweep(
        _ scope: Scope, _ earlier: PendingCopies, mesh: NodeSnapshot, centreAliveFor: Duration
    ) async throws -> PendingCopies {
        let position: FeedPosition = store.lastPosition
        if earlier.cleanAt == position { return earlier }
        let parts = FileParts(of: scope, in: store)
        var (pending, next): (PendingCopies, [UInt8]?) = (PendingCopies(), FileCopy.markerPrefix)
        // An upload in progress can become an orphan without any write, so do not set `cleanAt`.
        var hasActiveUpload: Bool = false
        while let start = next {
            try Task.checkCancellation()
            // An upload that ends during the read could look like an orphan, so list uploads first.
            let unfinished: Set<FileCopy> = uploads.unfinished
            let page = try parts.examine(after: start)
            next = page.next
            if page.orphans.contains(where: { unfinished.contains($0.copy) }) {
                hasActiveUpload = true
            }
            for orphan in page.orphans where !unfinished.contains(orphan.copy) {
                let involved: Set<NodeID> = orphan.fileReplacedBy.union([orphan.author.node])
                guard isResponsible(in: scope, involved: involved) else { continue }
                let since: Instant? = earlier.orphans[orphan.copy]
                if let since, mayDelete(orphan, since: since, mesh: mesh) {
                    try await delete(orphan.copy, from: parts)
                } else if pending.orphans.count < Self.pendingMax {
                    pending.orphans[orphan.copy] = since ?? mesh.at
                }
            }
            for file in page.headsWithoutContent
            where isResponsible(in: scope, involved: file.deletedBy) {
                let since: Instant = earlier.headsWithoutContent[file.copy] ?? mesh.at
                await recover(
                    file, from: parts, since: since, mesh: mesh, centreAliveFor: centreAliveFor)
                guard pending.headsWithoutContent.count < Self.pendingMax else { continue }
                pending.headsWithoutContent[file.copy] = since
            }
            await Task.yield()
        }
        if !hasActiveUpload, pending.orphans.isEmpty, pending.headsWithoutContent.isEmpty {
            pending.cleanAt = position
        }
        return pending
    }

    /// Restores a head's missing content as a new copy.
    ///
    /// The server that deleted the content acts first. Other servers wait longer, because the
    /// deletion of the head may simply not have reached them yet. Every server first syncs with the
    /// central servers: an order to erase the file may be on its way, and would miss a new copy.
    private func recover(
        _ file: FileParts.HeadWithoutContent, from parts: FileParts, since: Instant,
        mesh: NodeSnapshot, centreAliveFor: Duration
    ) async {
        let isOverdue: Bool = mesh.at.since(since) >= grace * OrphanedCopy.takeoverFactor
        guard file.deletedBy.contains(store.author.node) || isOverdue,
            // A busy server may never be found in sync, so being online long enough also counts.
            hasSyncedWithCentre(since: since, mesh: mesh) || (isOverdue && centreAliveFor >= grace)
        else { return }
        do {
            try await FileRecovery(file: file, parts: parts, writer: writer).run()
        } catch { store.report(operation: "recover a file", error: error) }
    }

    /// Only the centre and the involved servers clean a shared scope, to avoid duplicate deletions.
    private func isResponsible(in scope: Scope, involved: Set<NodeID>) -> Bool {
        if case .site = scope.audience { return true }
        let certificate: Certificate = store.identity.certificate
        return certificate.ticket.isCentral || involved.contains(certificate.node)
    }

    private func mayDelete(_ orphan: FileParts.Orphan, since: Instant, mesh: NodeSnapshot) -> Bool {
        let member: Member? = mesh.members[orphan.author.node]
        let uploader: OrphanedCopy.Writer =
            if orphan.author.node == store.author.node {
                orphan.author == store.author ? .thisGeneration : .earlierGeneration
            } else {
                member?.isFormer == true ? .formerServer : .otherServer
            }
        return OrphanedCopy(writer: uploader, isUploadFinished: orphan.isUploadFinished).isDue(
            age: mesh.at.since(since), grace: grace,
            hasSynced: hasSynced(with: member?.site ?? store.site, since: since, mesh: mesh))
    }

    /// Whether a head written at `site` before `since` would have arrived here by now.
    private func hasSynced(with site: String, since: Instant, mesh: NodeSnapshot) -> Bool {
        let others: [Member] = mesh.currentMembers.filter { $0.node != store.author.node }
        let isIsolated: Bool = !others.isEmpty && mesh.peers.isEmpty
        let isSiteAlive: Bool = others.allSatisfy { $0.site != site || $0.state == .alive }
        return isCentreAlive(mesh) && isSiteAlive && !isIsolated
            && wereInSync(mesh.peers, after: since)
    }

    private func wereInSync(_ peers: [PeerStatus], after start: Instant) -> Bool {
        peers.allSatisfy { peer in peer.syncState.lastInSync.map { $0 > start } ?? false }
    }

    /// Whether all central peers were in sync after `since`. With no central peer, all peers count.
    private func hasSyncedWithCentre(since: Instant, mesh: NodeSnapshot) -> Bool {
        let central: [PeerStatus] = mesh.peers.filter { $0.syncState.certificate.ticket.isCentral }
        if central.isEmpty, store.identity.certificate.ticket.isCentral { return true }
        let sources: [PeerStatus] = central.isEmpty ? mesh.peers : central
        return isCentreAlive(mesh) && !sources.isEmpty && wereInSync(sources, after: since)
    }

    private func isCentreAlive(_ mesh: NodeSnapshot) -> Bool {
        store.identity.certificate.ticket.isCentral
            || mesh.members.values.contains { $0.isCentral && $0.state == .alive }
    }

    /// The marker goes last, so that the next round finishes an interrupted deletion.
    private func delete(_ copy: FileCopy, from parts: FileParts) async throws {
        let keys: [RecordKey] = try parts.chunkKeys(of: copy) + [copy.marker]
        for batch in keys.chunks(of: Self.deletionsPerWrite) {
            let writes: [Write] = batch.map { Write(Write.Effect.delete, $0) }
            try await writer.write(writes, in: parts.scope)
        }
    }
}
