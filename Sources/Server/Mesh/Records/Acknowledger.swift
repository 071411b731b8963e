// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
package import MeshReplication
internal import MeshRules
internal import MeshRuntime
internal import MeshStore

/// Validates the acknowledgement level of a request, and names the servers that have reached it.
package struct Acknowledger: Sendable {
    struct Requirement: Sendable {
        let level: AckLevel
        let wait: Duration
    }

    private static let defaultWait = Duration.milliseconds(500)
    private static let waitMax = Duration.seconds(30)

    let store: StoreReader
    private let confirmer: Confirmer
    private let names: ServerNames
    private let sites: KnownSites

    init(store: StoreReader, writes: WriteCoordinator, sites: KnownSites) {
        self.store = store
        confirmer = writes.confirmer
        names = ServerNames(store: store)
        self.sites = sites
    }

    func requirement(_ options: MeshWriteOptions, for scopes: [Scope]) throws -> Requirement {
        if case .site(let count) = options.acknowledgement,
            !(1...AckLevel.serversMax).contains(count)
        {
            throw MeshError(
                .badAck, "the level site:K needs K from 1 to \(AckLevel.serversMax), not \(count)")
        }
        let wait = options.wait ?? Self.defaultWait
        guard wait >= .zero, wait <= Self.waitMax else {
            throw MeshError(.badWait, "the wait must be 0 to 30 seconds, not \(wait)")
        }
        if options.awaitsDelivery {
            try requireAddressee(options, of: scopes)
            return Requirement(level: .delivered, wait: wait)
        }
        let level =
            try options.acknowledgement?.wire
            ?? scopes.map { try store.policies.defaultAckLevel(of: $0.namespace) }.max() ?? .local
        return Requirement(level: level, wait: wait)
    }

    /// Refuses to await delivery unless it is clear which site is meant.
    private func requireAddressee(_ options: MeshWriteOptions, of scopes: [Scope]) throws {
        guard options.acknowledgement == nil else {
            throw MeshError(.badAck, "set either awaitsDelivery or acknowledgement, not both")
        }
        for scope in scopes where scope.siteName == nil {
            throw MeshError(
                .badAck,
                "'\(scope.namespace)' is shared between sites, so ack=delivered has no site to wait for"
            )
        }
        if options.site == nil, try sites.isCentreOfOthers() {
            throw MeshError(.badAck, "at the centre, ack=delivered needs the site to deliver to")
        }
    }

    /// Waits again for an earlier request to this node. Reads the database.
    package func status(
        of pending: PendingRequest, _ options: MeshWriteOptions, as access: Access
    ) async throws -> Acknowledgement {
        let scopes: [Scope] = pending.parts.map(\.scope)
        for scope in scopes where !access.hasAnyGrant(scope.namespace) {
            throw MeshError.denied("reading \(scope.namespace)", needs: "\(scope.namespace):r")
        }
        guard try store.pending.holds(pending) else {
            let missing: MissingRecords = store.accessScopes.missingRecords
            for scope in scopes {
                try store.repairs.requireComplete(scope)
                // A restored database may yet get the write back.
                if missing.mayAffect(scope) { throw StoreError.repairing(scope) }
            }
            throw MeshError(
                .notFound, "this server has no such write: another made it, or this one lost it")
        }
        var options: MeshWriteOptions = options
        if case .site(let site) = scopes.first?.audience { options.site = site }
        let required = try requirement(options, for: scopes)
        return await withCheckedContinuation { continuation in
            confirmer.confirm(pending, at: required.level, within: required.wait) {
                respond(with: $0, at: required.level) { continuation.resume(returning: $0) }
            }
        }
    }

    /// Waits for a request that this node has just stored.
    ///
    /// - Parameter done: called once, on any thread.
    func wait(
        for receipts: [Receipt], of request: WriteRequest, until required: Requirement,
        done: @escaping @Sendable (Acknowledgement) -> Void
    ) {
        guard required.level != .local else {
            return done(
                Acknowledgement(
                    level: .local, isReached: true, servers: names.onlyOwn, pending: nil))
        }
        confirmer.confirm(receipts, of: request, at: required.level, within: required.wait) {
            respond(with: $0, at: required.level, done: done)
        }
    }

    private func respond(
        with confirmation: Confirmation, at level: AckLevel,
        done: @escaping @Sendable (Acknowledgement) -> Void
    ) {
        @Sendable func finish(_ servers: [Acknowledgement.Server]) {
            done(
                Acknowledgement(
                    level: level, isReached: confirmation.isMet, servers: servers,
                    pending: confirmation.pending))
        }
        if let servers = names.cached(confirmation.holders) { return finish(servers) }
        // This may be the engine's thread, which must not read the database.
        Task(executorPreference: store.readers) { finish(confirmation.holders.map(names.load)) }
    }
}
