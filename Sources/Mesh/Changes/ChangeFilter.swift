// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshStore

/// Selects the changes that one consumer receives.
package struct ChangeFilter: Sendable {
    /// Sorted. Empty for all application namespaces that the client may read.
    let namespaces: [String]
    /// Restricts namespaces that have records per site; nil for all sites on this node.
    private let site: String?
    private let prefix: [UInt8]
    let access: Access

    package init(
        namespaces: [String], site: String?, prefix: String = "", access: Access
    ) throws(MeshError) {
        for name in namespaces where !Name.isValidNamespace(name) {
            throw MeshError(.badNamespace, "'\(name)' is not a valid namespace name")
        }
        guard namespaces.count <= Checkpoint.scopesMax else {
            throw MeshError(.limit, "a request can name at most \(Checkpoint.scopesMax) namespaces")
        }
        for name in namespaces where !access.knows(name) {
            throw .denied("reading \(name)", needs: "\(name):r")
        }
        try ScopeResolver.validate(site: site)
        self.namespaces = Set(namespaces).sorted()
        self.site = site
        self.prefix = Array(prefix.utf8)
        self.access = access
    }

    func includes(_ scope: Scope) -> Bool {
        if let site, case .site(let other) = scope.audience, site != other { return false }
        return namespaces.isEmpty
            ? !scope.isOfMesh && access.knows(scope.namespace)
            : namespaces.contains(scope.namespace)
    }

    func includes(_ change: StoredChange) -> Bool {
        let key = change.key.utf8
        return includes(change.scope) && key.starts(with: prefix)
            && access.mayRead(change.scope.namespace, key)
    }

    /// Equal for filters that include the same scopes, which can share checkpoints.
    var cacheKey: String {
        let part = "@\(site ?? "") " + namespaces.joined(separator: ",")
        guard namespaces.isEmpty, case .token(let token) = access else { return part }
        return part + "* " + token.grants.map(\.text).joined(separator: " ")
    }
}
