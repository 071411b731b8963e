// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Maps a namespace and a site to a scope, the unit of replication: the namespace's records for one
/// site, one group or the whole mesh.
struct ScopeResolver {
    let store: StoreReader

    /// - Parameter site: for a namespace with records per site; nil for this node's site.
    func scope(of namespace: String, site: String?) throws -> Scope {
        let policy = try policy(of: namespace)
        try Self.validate(site: site)
        let certificate = store.fleetConfig.certificate
        let scope = policy.scope(of: namespace, site: site ?? certificate.ticket.defaultSite)
        guard certificate.allows(.read, scope) else {
            throw MeshError(
                .forbidden, "this node does not hold \(scope); use a server of that site or group")
        }
        return scope
    }

    func requireHeld(site: String) throws {
        try Self.validate(site: site)
        guard store.fleetConfig.certificate.readableSites?.contains(site) == false else { return }
        throw MeshError(
            .forbidden,
            "this node does not hold the records of site \(site); use a server of that site or the centre"
        )
    }

    /// Resolves what a request selects from several namespaces and sites; an empty list means all.
    ///
    /// - Returns: a warning if this node holds only part of the selection. That is not an error,
    ///   because all sites may share one connector configuration.
    /// - Throws: if a namespace is unknown, or this node holds none of the selection.
    func resolve(namespaces: [String], sites: [String]) throws -> String? {
        var refusal: MeshError?
        var holdsAny: Bool = false
        func check(_ lookUp: () throws -> Void) throws {
            do {
                try lookUp()
                holdsAny = true
            } catch let error as MeshError where error.code == .forbidden {
                refusal = refusal ?? error
            }
        }
        // A request can name thousands of sites, so check only those that this node's ticket names
        // in a grant, plus one other site inside this shard's range and one outside it.
        let ticket: Ticket = store.fleetConfig.certificate.ticket
        let granted: [Audience] = ticket.grants.compactMap(\.audience)
        var sample: [String] = sites.filter { granted.contains(.site($0)) }
        let others: [String] = sites.filter { !granted.contains(.site($0)) }
        sample += others.filter { ticket.serves(site: $0) }.prefix(1)
        sample += others.filter { !ticket.serves(site: $0) }.prefix(1)
        for site in sample where namespaces.isEmpty { try check { try requireHeld(site: site) } }
        let named: [String?] = sample.isEmpty ? [nil] : sample
        for namespace in namespaces {
            for site in named { try check { _ = try scope(of: namespace, site: site) } }
        }
        if let refusal, !holdsAny { throw refusal }
        return refusal?.description
    }

    func policy(of namespace: String) throws -> NamespacePolicy {
        if let policy = try store.policies.current(of: namespace) { return policy }
        guard store.accessScopes.hasAllPolicies else {
            throw MeshError.catchingUp("namespaces", in: store)
        }
        // The policy may have arrived between the lookup and that check.
        if let policy = try store.policies.current(of: namespace) { return policy }
        throw MeshError(refusal: .unknownNamespace(namespace))
    }

    /// Whether a namespace belongs to a group that this node's site was removed from.
    func isWithdrawn(_ namespace: String) throws -> Bool {
        guard let policy = try store.policies.current(of: namespace) else { return false }
        return store.fleetConfig.isWithdrawn(policy.scope(of: namespace, site: store.site))
    }

    /// Whether this node replicates a namespace, which may be that of another group.
    func holds(_ namespace: String) throws -> Bool {
        guard let policy = try store.policies.current(of: namespace) else { return false }
        return store.fleetConfig.certificate.allows(
            .read, policy.scope(of: namespace, site: store.site))
    }

    /// Refuses the namespace of a group that this site has left. Its records are still on disk.
    func refuseIfGroupLeft(_ namespace: String) throws {
        if try isWithdrawn(namespace) { _ = try scope(of: namespace, site: nil) }
    }

    /// The policy of an application's namespace. The mesh's own namespaces count as unknown.
    func applicationPolicy(of namespace: String) throws -> NamespacePolicy {
        guard !namespace.hasPrefix("_") else {
            throw MeshError(refusal: .unknownNamespace(namespace))
        }
        return try policy(of: namespace)
    }

    static func validate(site: String?) throws(MeshError) {
        if let site, !Name.isValid(site) {
            throw MeshError(.badSite, "'\(site)' is not a valid site name")
        }
    }
}
