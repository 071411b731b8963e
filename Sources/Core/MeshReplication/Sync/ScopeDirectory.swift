// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Indexes scopes by site, so that anti-entropy with one site costs the same in any size of fleet.
package struct ScopeDirectory: Sendable {
    private var bySite: [String: [Scope]] = [:]
    /// The scopes that replicate to all sites or to a group of sites.
    private var shared: [Scope] = []

    /// - Parameter scopes: Without duplicates.
    package init(_ scopes: [Scope] = []) { for scope in scopes { add(scope) } }

    /// Adds a scope that is not in the directory.
    package mutating func add(_ scope: Scope) {
        guard case .site(let site) = scope.audience else { return shared.append(scope) }
        bySite[site, default: []].append(scope)
    }

    /// The scopes of these sites and the shared ones, ascending.
    package func scopes(ofSites sites: Set<String>) -> [Scope] {
        (shared + sites.flatMap { bySite[$0] ?? [] }).sorted()
    }
}
