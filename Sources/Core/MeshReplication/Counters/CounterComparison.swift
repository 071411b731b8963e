// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// What anti-entropy with one peer has shown about the scopes that decide counter rights.
package struct CounterComparison: Sendable {
    /// The counter scopes that both servers may hold.
    package let counters: Set<Scope>
    /// The scopes that say which counters exist and who holds each share.
    private let basis: Set<Scope>
    /// The scopes in which both servers have held the same at some moment.
    package var equal: Set<Scope>

    package init(counters: Set<Scope>, basis: Set<Scope>, equal: Set<Scope>) {
        self.counters = counters
        self.basis = basis
        self.equal = equal
    }

    package var confirmsAll: Bool { equal.isSuperset(of: basis.union(counters)) }

    package func confirms(_ scope: Scope) -> Bool { equal.isSuperset(of: basis.union([scope])) }
}
