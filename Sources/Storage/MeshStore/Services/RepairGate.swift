// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication
internal import MeshRules
internal import Synchronization

/// Refuses operations that would mistake lost records for absent ones while a scope is repaired.
///
/// Records are lost to a corrupt row, or when a damaged database is rebuilt. After a rebuild, a
/// scope awaits a *refill*, in which peers send its records again. System namespaces are exempt
/// from the gate, because a server needs them to repair itself.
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

    package func requireComplete(_ scope: Scope) throws {
        if try !scope.isBuiltIn && isRepairing(scope) { throw StoreError.repairing(scope) }
    }

    package func requireComplete(namespaces: some Sequence<String>, site: String?) throws {
        for namespace in namespaces { try requireComplete(namespace: namespace, site: site) }
    }

    /// - Parameter site: Whose scope to check; nil for every scope of the namespace.
    package func requireComplete(namespace: String, site: String?) throws {
        guard recoveryStatus != nil, !isIdle else { return }
        var scopes = try site == nil ? store.scopes().filter { $0.namespace == namespace } : []
        if let policy = try store.policies.current(of: namespace) {
            scopes.append(policy.scope(of: namespace, site: site ?? store.defaultSite))
        }
        for scope in scopes { try requireComplete(scope) }
    }

    /// Submits a write without doing I/O. After a rebuild, a key may look absent only because peers
    /// have not resent it yet. A conditional write that would depend on such an absence is refused.
    func submitIfSafe(
        _ request: WriteRequest, to queue: WriterQueue,
        done: @escaping @Sendable (Result<[Receipt], StoreError>) -> Void
    ) {
        guard let recoveryStatus, recoveryStatus.awaitsRefill else {
            return queue.submit(.write(request, done))
        }
        let atRisk = ([request.first] + request.others).filter { part in
            part.writes.contains { $0.condition != .none } && !part.scope.isBuiltIn
                && recoveryStatus.awaitsRefill(of: part.scope)
        }
        guard let scope = atRisk.first?.scope else { return queue.submit(.write(request, done)) }
        if atRisk.contains(where: { $0.writes.contains(where: \.condition.acceptsAbsentKey) }) {
            return done(.failure(.repairing(scope)))
        }
        let keyAbsent: StoreError = .refused(.preconditionFailed(current: nil))
        queue.submit(
            .write(request) { result in
                done(result.mapError { $0.cause == keyAbsent ? .repairing(scope) : $0 })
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
