// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshTrust

/// Tracks whether anti-entropy has fetched all counter records that one peer has.
///
/// A server with an outdated database could overdraw a bounded counter, so it waits for this.
package struct CounterComparison: Sendable {
    /// The counter scopes that both servers may hold.
    package let counters: Set<Scope>
    /// The system scopes that say which counters exist and which servers may decrement them.
    private let basis: Set<Scope>
    /// The scopes in which this server has caught up with the peer.
    package var complete: Set<Scope>
    /// The scopes that are complete once the streams of this round are stored.
    package var streamed: Set<Scope> = []

    package init(counters: Set<Scope>, basis: Set<Scope>, complete: Set<Scope>) {
        self.counters = counters
        self.basis = basis
        self.complete = complete
    }

    package var confirmed: Set<Scope?> { Set<Scope?>(counters.map { $0 } + [nil]).filter(confirms) }

    /// Whether this server has caught up with the peer in a scope, or in all scopes for nil. A site
    /// group's scope needs no catching up if the peer is outside the group, and so cannot store it.
    package func confirms(_ scope: Scope?) -> Bool {
        guard complete.isSuperset(of: basis) else { return false }
        guard let scope else { return complete.isSuperset(of: counters) }
        return complete.contains(scope) || (scope.hasGroupAudience && !counters.contains(scope))
    }
}
