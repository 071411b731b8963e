// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication
package import MeshRules
internal import MeshTrust
internal import Synchronization

/// Tracks whether the scopes that decide access are complete: tokens, revocations and policies.
///
/// A new, restored or rebuilt database may lack records of these scopes, so the server might accept
/// a revoked token. Anti-entropy reports when a scope has the same records as at a peer. This type
/// passes those reports to `CatchUp`, which decides when the scope is confirmed as complete.
package struct AccessScopes {
    struct State {
        fileprivate var catchUp = CatchUp()
        /// A peer's last Merkle roots for each unconfirmed scope, which `recheck` compares again.
        fileprivate var pendingComparisons: [Scope: ScopeAgreement] = [:]
    }

    let store: StoreReader

    private var tokenScope: Scope {
        Scope(namespace: AppToken.namespace, audience: .site(store.defaultSite))
    }
    private var lostInRebuilds: MissingRecords {
        store.recovery.withLock { $0 }?.missing ?? MissingRecords()
    }
    private var catchUp: CatchUp { store.accessState.withLock { $0.catchUp } }

    package var missingRecords: MissingRecords { catchUp.missing(given: lostInRebuilds) }

    package var unconfirmed: [Scope] {
        let (catchUp, lostInRebuilds) = (catchUp, lostInRebuilds)
        return [NamespacePolicy.scope, Revocation.scope, tokenScope].filter {
            !catchUp.isComplete($0, given: lostInRebuilds)
        }
    }

    /// Whether the database is new or restored, and has not caught up with a peer since.
    package var isNewOrRestored: Bool { catchUp.isNewOrRestored }

    /// True if no token can be missing here, so that an unknown one can be rejected as invalid.
    package var hasAllTokens: Bool { catchUp.isComplete(tokenScope, given: lostInRebuilds) }

    /// True if no policy can be missing here, so that an unknown namespace does not exist.
    package var hasAllPolicies: Bool {
        catchUp.isComplete(NamespacePolicy.scope, given: lostInRebuilds)
    }

    /// False while this server may lack the revocation of a stored token, or of its author.
    package func mayAcceptTokens(uptime: Duration) -> Bool {
        let (catchUp, lostInRebuilds) = (catchUp, lostInRebuilds)
        return catchUp.isUsable(tokenScope, given: lostInRebuilds, uptime: uptime)
            && catchUp.isUsable(Revocation.scope, given: lostInRebuilds, uptime: uptime)
    }

    /// Whether any namespace is defined here. Without one, nothing has come from the centre.
    package func hasPolicies() throws -> Bool {
        try store.liveCount(in: NamespacePolicy.scope) > 0
    }

    /// Call this before the server serves or links.
    package func start(isNewOrRestored: Bool, isEmpty: Bool) {
        store.accessState.withLock {
            ($0.catchUp.isNewOrRestored, $0.catchUp.startedEmpty) = (isNewOrRestored, isEmpty)
        }
    }

    /// Call this when a new or restored database has everything that its peers have.
    package func finish() {
        store.accessState.withLock {
            ($0.catchUp.isNewOrRestored, $0.pendingComparisons) = (false, [:])
        }
    }

    /// Treats a scope as complete, because no other server can supply it.
    package func confirm(_ scope: Scope) { saveFinding(.confirmed, of: scope) }

    /// Checks whether the records that a peer was seen to have are now stored here too.
    package func recheck() throws {
        let pendingComparisons = store.accessState.withLock { $0.pendingComparisons }
        if pendingComparisons.isEmpty { return }
        try store.readDigests { index in
            for (scope, agreement) in pendingComparisons {
                guard let finding = try Self.finding(in: agreement, for: scope, index),
                    finding != .differs
                else { continue }
                saveFinding(finding, of: scope, awaiting: agreement)
            }
        }
    }

    func record(_ agreement: ScopeAgreement, in index: some RecordIndex) throws {
        for scope in unconfirmed {
            guard let finding = try Self.finding(in: agreement, for: scope, index) else { continue }
            // A comparison can be repeated later only if the peer sent its Merkle roots.
            saveFinding(finding, of: scope, awaiting: agreement.canRecheck ? agreement : nil)
        }
    }

    private func saveFinding(
        _ finding: CatchUp.Finding, of scope: Scope, awaiting agreement: ScopeAgreement? = nil
    ) {
        store.accessState.withLock { state in
            state.catchUp.record(finding, of: scope)
            state.pendingComparisons[scope] = finding == .confirmed ? nil : agreement
        }
    }

    /// Returns nil if the peer's message says nothing about `scope`, so the last finding stands.
    private static func finding(
        in agreement: ScopeAgreement, for scope: Scope, _ index: some RecordIndex
    ) throws -> CatchUp.Finding? {
        guard let isEqual = try agreement.isEqual(scope, in: index) else { return nil }
        guard isEqual else { return .differs }
        // Agreement counts only with policies present, as two empty new servers would agree too.
        let policies = NamespacePolicy.scope
        if try index.trie(of: policies).states.isEmpty { return .unknown }
        return try agreement.isEqual(policies, in: index) == false ? .unknown : .confirmed
    }
}

extension StoreReader {
    /// Responds to a peer's anti-entropy message, and records which scopes it proves complete here.
    package func answer(_ message: SyncMessage, in session: inout SyncSession) throws
        -> SyncSession.Outcome
    {
        try readDigests { index in
            var outcome = try session.receive(message, index)
            // At the start of a round, ask again for the missing parts of counter logs.
            if session.messagesReceived == 1 { outcome.backfills = historyGaps }
            guard let agreement = outcome.scopeAgreement else { return outcome }
            try accessScopes.record(agreement, in: index)
            // After a rebuild, a gap that the peer has too may turn out not to be a loss.
            try recovery.withLock { $0 }?.peerAgrees {
                try agreement.isEqual($0, in: index) == true
            }
            return outcome
        }
    }
}

extension DataDirectory {
    /// The file that exists while a new or restored database has not caught up with a peer.
    package static func catchUpMarker(of database: String) -> String { database + "-catching-up" }
}
