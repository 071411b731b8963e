// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshTrust
internal import Synchronization

/// Refuses operations that would mistake lost or awaited records for absent ones.
///
/// A new server awaits the *first fill* of each scope. Records are lost to a corrupt row, or when a
/// damaged database is rebuilt. After a rebuild, a scope awaits a *refill*, in which peers send its
/// records again. System namespaces are exempt from the gate, because a server needs them to fill
/// and repair itself.
package struct RepairGate: Sendable {
    /// How long a corrupt row counts as under repair. Every peer may lack the row too, so without a
    /// limit the scope could stay blocked forever.
    private static let repairWindow = Duration.seconds(600)

    let store: StoreReader

    /// Nil while the gate is off.
    private var recoveryStatus: (any RecoveryStatus)? { store.recovery.withLock { $0 } }

    /// Turns the gate on. A serving node calls this; offline tools do not, and read what is there.
    package func enable(following recoveryStatus: any RecoveryStatus) {
        store.recovery.withLock { $0 = recoveryStatus }
    }

    private var recentCorruptionAge: Duration? {
        store.statistics.timeSinceCorruption.flatMap { $0 < Self.repairWindow ? $0 : nil }
    }

    /// True only if no scope is being repaired. Does no I/O.
    package var isIdle: Bool { recoveryStatus?.awaitsRefill != true && recentCorruptionAge == nil }

    /// Whether a scope may lack records that a peer has yet to send again.
    ///
    /// - Parameter snapshot: The caller's, if it is reading one.
    package func isRepairing(_ scope: Scope, in snapshot: (any RecordSnapshot)? = nil) throws
        -> Bool
    {
        guard let recoveryStatus else { return false }
        if recoveryStatus.awaitsRefill(of: scope) { return true }
        guard let age = recentCorruptionAge else { return false }
        // Corruption that a read has just found is not yet counted in the database.
        if age < .seconds(1) { return true }
        return try (snapshot?.lostRecordCount(in: scope) ?? store.lostRecordCount(in: scope)) > 0
    }

    /// Whether a scope is being repaired, or awaits its first fill.
    package func isIncomplete(_ scope: Scope, in snapshot: (any RecordSnapshot)? = nil) throws
        -> Bool
    {
        try firstFillReason(of: scope) != nil || isRepairing(scope, in: snapshot)
    }

    /// Why this server may lack `subject`; nil once its whole first fill is over. Does no I/O.
    package func firstFillReason(awaiting subject: String = "records") -> String? {
        guard !store.firstFill.isOver, recoveryStatus != nil else { return nil }
        if store.firstFill.hasMetCentre {
            return "this server is still receiving \(subject) for the first time"
        }
        let isCentral: Bool = store.identity.certificate.ticket.isCentral
        if isCentral {
            return "this server has never reached another server, and may lack \(subject)"
        }
        return
            "this server has never reached the centre, and may lack \(subject); connect it, or see 'meshctl help bundle'"
    }

    /// Nil once the scope is filled. Ask before a read, because the fill may end during it.
    package func firstFillReason(of scope: Scope) -> String? {
        store.firstFill.isPending(scope) ? firstFillReason(awaiting: scope.namespace) : nil
    }

    package func requireComplete(_ scope: Scope) throws {
        if scope.isBuiltIn { return }
        if let reason = firstFillReason(of: scope) { throw StoreError.notFilled(reason) }
        if try isRepairing(scope) { throw StoreError.repairing(scope) }
    }

    /// Like `requireComplete`, for a read that a repair does not affect.
    ///
    /// - Parameter site: Whose scope to check; nil for every scope of the namespace.
    package func requireFilled(namespace: String, site: String?) throws {
        guard let reason = firstFillReason(awaiting: namespace) else { return }
        guard let policy = try store.policies.current(of: namespace) else { return }
        let scope: Scope = policy.scope(of: namespace, site: site ?? store.defaultSite)
        // A central server cannot know whose scopes are still to come.
        let spansSites: Bool =
            site == nil && policy.audience == .site
            && store.fleetConfig.certificate.ticket.isCentral
        if spansSites || store.firstFill.isPending(scope) { throw StoreError.notFilled(reason) }
    }

    package func requireComplete(namespaces: some Sequence<String>, site: String?) throws {
        for namespace in namespaces { try requireComplete(namespace: namespace, site: site) }
    }

    /// - Parameter site: Whose scope to check; nil for every scope of the namespace.
    package func requireComplete(namespace: String, site: String?) throws {
        try requireFilled(namespace: namespace, site: site)
        guard recoveryStatus != nil, !isIdle else { return }
        var scopes = try site == nil ? store.scopes().filter { $0.namespace == namespace } : []
        if let policy = try store.policies.current(of: namespace) {
            scopes.append(policy.scope(of: namespace, site: site ?? store.defaultSite))
        }
        for scope in scopes { try requireComplete(scope) }
    }

    /// Submits a write without doing I/O. A key may look absent only because peers have not sent it
    /// yet, so that is never reported as a failed condition. A write that requires the absence is
    /// refused after a rebuild. It is taken in a first fill, because a new shop must sell.
    func submitIfSafe(
        _ request: WriteRequest, to queue: WriterQueue,
        done: @escaping @Sendable (Result<[Receipt], StoreError>) -> Void
    ) {
        guard let recoveryStatus, recoveryStatus.awaitsRefill || !store.firstFill.isOver else {
            return queue.submit(.write(request, done))
        }
        let conditional = ([request.first] + request.others).filter { part in
            part.writes.contains { $0.condition != .none } && !part.scope.isBuiltIn
        }
        let atRisk = conditional.filter { recoveryStatus.awaitsRefill(of: $0.scope) }
        let unfilled: [String] = conditional.compactMap { firstFillReason(of: $0.scope) }
        let refusals: [StoreError] =
            atRisk.map { .repairing($0.scope) } + unfilled.map { .notFilled($0) }
        guard let refusal = refusals.first else { return queue.submit(.write(request, done)) }
        if atRisk.contains(where: { $0.writes.contains(where: \.condition.acceptsAbsentKey) }) {
            return done(.failure(refusal))
        }
        let keyAbsent: StoreError = .refused(.preconditionFailed(current: nil))
        queue.submit(
            .write(request) { result in
                done(result.mapError { $0.cause == keyAbsent ? refusal : $0 })
            })
    }
}

extension Write.Condition {
    /// Whether this is a condition, and one that a key without any record fulfils.
    fileprivate var acceptsAbsentKey: Bool {
        switch self {
        case .none, .matches, .hasValue: false
        case .hasNoValue, .differs: true
        case .both(let one, let other):
            self != .both(.none, .none)
                && [one, other].allSatisfy { $0 == .none || $0.acceptsAbsentKey }
        }
    }
}
