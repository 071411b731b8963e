// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshTrust

/// Tracks whether anti-entropy has fetched all counter records that one peer has.
///
/// A server with an outdated database could overdraw a bounded counter, so it waits for this.
package struct CounterComparison: Sendable {
    /// The counter scopes that both servers may store.
    package let counters: Set<Scope>
    /// The system scopes that say which counters exist and which servers may decrement them.
    private let basis: Set<Scope>
    package var complete: Set<Scope>
    /// The scopes in which the current round should deliver all records that this server lacks.
    package var streamed: Set<Scope> = []

    package init(counters: Set<Scope>, basis: Set<Scope>, complete: Set<Scope>) {
        self.counters = counters
        self.basis = basis
        self.complete = complete
    }

    /// Every argument for which `confirms` is true. It contains nil if all scopes have caught up.
    package var confirmed: Set<Scope?> { Set<Scope?>(counters.map { $0 } + [nil]).filter(confirms) }

    /// Whether this server has caught up with the peer in a scope, or in all scopes for nil. Some
    /// scopes are stored only by a group of sites. A peer outside the group has nothing to send.
    package func confirms(_ scope: Scope?) -> Bool {
        guard complete.isSuperset(of: basis) else { return false }
        guard let scope else { return complete.isSuperset(of: counters) }
        return complete.contains(scope) || (scope.hasGroupAudience && !counters.contains(scope))
    }
}
