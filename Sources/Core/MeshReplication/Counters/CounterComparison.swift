// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshTrust

/// Tracks whether anti-entropy has fetched all counter records that one peer has.
///
/// A server with an outdated database could overdraw a bounded counter, so it waits for this.
package struct CounterComparison: Sendable {
    /// The counter scopes that both servers may store.
    package let counterScopes: Set<Scope>
    /// The system scopes that say which counters exist and which servers may decrement them.
    private let prerequisites: Set<Scope>
    package var caughtUp: Set<Scope>
    /// The scopes in which the current round should deliver all records that this server lacks.
    package var coveredByRound: Set<Scope> = []

    package init(counterScopes: Set<Scope>, prerequisites: Set<Scope>, caughtUp: Set<Scope>) {
        self.counterScopes = counterScopes
        self.prerequisites = prerequisites
        self.caughtUp = caughtUp
    }

    /// Every argument for which `confirms` is true. It contains nil if all scopes have caught up.
    package var confirmedScopes: Set<Scope?> {
        Set<Scope?>(counterScopes.map { $0 } + [nil]).filter(confirms)
    }

    /// Whether this server has caught up with the peer in a scope, or in all scopes for nil. Some
    /// scopes are stored only by a group of sites. A peer outside the group has nothing to send.
    package func confirms(_ scope: Scope?) -> Bool {
        guard caughtUp.isSuperset(of: prerequisites) else { return false }
        guard let scope else { return caughtUp.isSuperset(of: counterScopes) }
        return caughtUp.contains(scope)
            || (scope.hasGroupAudience && !counterScopes.contains(scope))
    }
}
