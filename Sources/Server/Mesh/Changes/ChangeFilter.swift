// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Selects the changes that one consumer receives.
package struct ChangeFilter: Sendable {
    /// Sorted. Empty for all application namespaces that the client may read.
    package let namespaces: [String]
    /// Restricts namespaces that have records per site; empty for all sites on this node.
    package let sites: Set<String>
    private let prefix: [UInt8]
    let access: Access
    /// Selects the scopes of groups that this node's site was removed from.
    var isWithdrawn: @Sendable (Scope) -> Bool = { _ in false }
    /// The sites that this shard of the centre contributes to a feed that spans all shards.
    var siteRange: SiteRange?

    package init(
        namespaces: [String], site: String?, prefix: String = "", access: Access
    ) throws(MeshError) {
        try self.init(
            namespaces: namespaces, sites: site.map { [$0] } ?? [], prefix: prefix, access: access)
    }

    init(_ request: FeedRequestReader, access: Access) throws(MeshError) {
        try self.init(
            namespaces: request.namespaces, sites: request.sites, prefix: request.prefix,
            access: access)
        guard request.subscription.wantsErasures, case .token = access else { return }
        // Erasure events need read access to the whole namespace. They carry hashes of keys, which
        // cannot be filtered by prefix and would let the reader test guesses.
        if namespaces.isEmpty {
            throw MeshError(.badNamespace, "with a token, 'erasures' needs 'namespaces'")
        }
        for name in namespaces where !access.mayRead(name, []) {
            throw .denied("reading the erasures of \(name)", needs: "\(name):r")
        }
    }

    private init(
        namespaces: [String], sites: [String], prefix: String, access: Access
    ) throws(MeshError) {
        for name in namespaces where !Name.isValidNamespace(name) {
            throw MeshError(.badNamespace, "'\(name)' is not a valid namespace name")
        }
        guard namespaces.count <= Checkpoint.scopesMax else {
            throw MeshError(.limit, "a request can name at most \(Checkpoint.scopesMax) namespaces")
        }
        for name in namespaces where !access.hasAnyGrant(name) {
            throw .denied("reading \(name)", needs: "\(name):r")
        }
        for site in sites { try ScopeResolver.validate(site: site) }
        self.namespaces = Set(namespaces).sorted()
        self.sites = Set(sites)
        self.prefix = Array(prefix.utf8)
        self.access = access
        if case .token = access, !prefix.isEmpty,
            candidates.allSatisfy({ prefixes(of: $0).isEmpty })
        {
            throw MeshError(
                .forbidden,
                "the token allows no key with this prefix; use a prefix within its grants")
        }
    }

    func includes(_ scope: Scope) -> Bool {
        if isWithdrawn(scope) { return false }
        if let siteRange, !siteRange.feeds(scope) { return false }
        if let site = scope.siteName, !sites.isEmpty, !sites.contains(site) { return false }
        return namespaces.isEmpty
            ? !scope.isBuiltIn && access.hasAnyGrant(scope.namespace)
            : namespaces.contains(scope.namespace)
    }

    private func includes(_ key: RecordKey, in scope: Scope) -> Bool {
        key.utf8.starts(with: prefix) && access.mayRead(scope.namespace, key.utf8)
    }

    /// The namespaces that were named, or else those of the token's grants, which may include `*`.
    private var candidates: [String] {
        guard namespaces.isEmpty, case .token(let token) = access else { return namespaces }
        return Set(token.effectiveGrants.filter { !$0.isBuiltIn }.map(\.namespace)).sorted()
    }

    /// A client is not woken for keys that it may not read, unless it has a grant for `*`.
    var interest: ChangeInterest {
        let names: [String] = candidates.contains("*") ? [] : candidates
        if names.allSatisfy({ access.mayRead($0, prefix) }) {
            return .records(namespaces: names, sites: sites, prefix: prefix)
        }
        return .anyOf(
            names.flatMap { name in
                prefixes(of: name).map { .records(namespaces: [name], sites: sites, prefix: $0) }
            })
    }

    var storeFilter: FeedSubscription.Filter {
        FeedSubscription.Filter(
            scopes: { includes($0) }, keys: { includes($1, in: $0) },
            prefixes: { prefixes(of: $0.namespace) },
            fingerprint: { fingerprint(of: $0.namespace) })
    }

    /// The prefixes of the keys in a namespace that are both selected and readable.
    private func prefixes(of namespace: String) -> Set<[UInt8]> {
        guard case .token(let token) = access, !access.mayRead(namespace, prefix) else {
            return [prefix]
        }
        let grants: [AppGrant] = token.effectiveGrants.filter { $0.covers(namespace) }
        return Set(grants.map(\.prefix).filter { $0.starts(with: prefix) })
    }

    /// Identifies the selected keys of a namespace; 0 for all of them.
    private func fingerprint(of namespace: String) -> UInt64 {
        let prefixes: Set<[UInt8]> = self.prefixes(of: namespace)
        if prefixes == [[]] { return 0 }
        let text = prefixes.map { Hex.encode($0) }.sorted().joined(separator: " ")
        return ProgressText.abbreviation(of: Blake2b.hash(Array(text.utf8)).array)
    }

    /// Equal for filters that include the same scopes, which can share checkpoints.
    var cacheKey: String {
        let part = "@\(sites.sorted().joined(separator: ",")) " + namespaces.joined(separator: ",")
        guard namespaces.isEmpty, case .token(let token) = access else { return part }
        return part + "* " + token.grants.map(\.text).joined(separator: " ")
    }
}
