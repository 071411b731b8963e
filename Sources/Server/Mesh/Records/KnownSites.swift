// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Detects a mistyped, forgotten or closed site in a request to the centre.
///
/// Most only get a warning: an operator may prepare a site's records before its first server joins,
/// and the centre may itself be a shop. Its methods may read the database.
package final class KnownSites: Sendable {
    private let store: StoreReader
    private let shards: ShardService
    private let ticket: Ticket
    private let engine: EngineHandle
    /// Caches the servers of each site. It is read again before any warning.
    private let servers: Mutex<[String: [NodeID]]> = Mutex([:])
    /// The per-site namespaces in which the centre is known to have records of its own.
    private let usedByCentre: Mutex<Set<String>> = Mutex([])
    private let hasOtherSites: Atomic<Bool>
    /// The latest version of the certificates that was searched for another site.
    private let searchedVersion: Atomic<Int> = Atomic(-1)

    init(store: StoreReader, shards: ShardService, engine: EngineHandle) {
        (self.store, self.shards, self.engine) = (store, shards, engine)
        ticket = store.identity.certificate.ticket
        hasOtherSites = Atomic(ticket.shard != nil)
    }

    package var isCentral: Bool { ticket.isCentral }

    /// Whether this is a central server, and the mesh has a site besides the centre.
    package func isCentreOfOthers() throws -> Bool {
        guard isCentral else { return false }
        let version: Int = store.certificates.version
        if searchedVersion.load(ordering: .acquiring) != version,
            !hasOtherSites.load(ordering: .relaxed)
        {
            let all: [Certificate] = try store.certificates.all()
            if all.contains(where: { !$0.ticket.isCentral && !isOwn($0.ticket.site) }) {
                hasOtherSites.store(true, ordering: .relaxed)
            }
            searchedVersion.store(version, ordering: .releasing)
        }
        return hasOtherSites.load(ordering: .relaxed)
    }

    /// Whether this server belongs to a site. A shard also belongs to the centre's original site.
    package func isOwn(_ site: String) -> Bool { site == ticket.site || site == ticket.defaultSite }

    /// Refuses a write without a site at the centre, unless a till there is likely to have sent it.
    ///
    /// The centre may itself be a shop, whose tills name no site. They use neither the admin socket
    /// nor a namespace that only the centre writes. They add to a log, or to records that the
    /// centre has already. `meshctl bridge` means the centre's bridges.
    package func checkWriteWithoutSite(to namespaces: some Sequence<String>, by access: Access)
        throws
    {
        guard try isCentreOfOthers() else { return }
        var (unused, isSale): (String?, Bool) = (nil, false)
        // A file's access is checked later, and a refusal must not reveal a namespace.
        for name in namespaces
        where name != ConnectorKeys.defaultNamespace && access.hasAnyGrant(name) {
            guard let policy = try store.policies.current(of: name), policy.audience == .site,
                policy.writers != .nobody
            else { continue }
            if access.isAdmin || !policy.letsSitesWrite { throw missingSite(for: name) }
            isSale = isSale || policy.merge == .log
            if try !centreMayUse(policy.scope(of: name, site: ticket.defaultSite)) { unused = name }
        }
        if let unused, !isSale { throw missingSite(for: unused) }
    }

    private func missingSite(for namespace: String) -> MeshError {
        MeshError(
            .badSite,
            "'\(namespace)' has separate records for each site, and no site was given; name a site, or '\(ticket.defaultSite)' for the centre's own records"
        )
    }

    private func centreMayUse(_ scope: Scope) throws -> Bool {
        if usedByCentre.withLock({ $0.contains(scope.namespace) }) { return true }
        guard try store.knownCounts()[scope, default: 0] > 0 else {
            return store.accessScopes.missingRecords.mayAffect(scope)
        }
        usedByCentre.withLock { _ = $0.insert(scope.namespace) }
        return true
    }

    /// A warning if `site` is unknown, or is nil although one of the namespaces is per site.
    package func warning(about site: String?, in namespaces: some Sequence<String>) throws
        -> String?
    {
        guard site == nil else { return try warning(about: site) }
        guard try isCentreOfOthers() else { return nil }
        let perSite: String? = try namespaces.first {
            try !$0.hasPrefix("_") && store.policies.current(of: $0)?.audience == .site
        }
        return perSite.map {
            "'\($0)' has separate records for each site, and no site was given, so only the centre's own are used; name a site, or '\(ticket.defaultSite)' for the centre"
        }
    }

    /// A warning if no server of `site` has joined the mesh.
    package func warning(about site: String?) throws -> String? {
        guard let site, try serversOf(site, where: { $0.isEmpty }) else { return nil }
        return "no server of site '\(site)' has joined yet; check the name with 'meshctl sites'"
    }

    /// A warning for a write to a site whose servers have all left or been revoked.
    package func warning(aboutClosed site: String) throws -> String? {
        let isClosed: Bool = try serversOf(site) { nodes in
            engine.departed.withLock { $0.isSuperset(of: nodes) }
        }
        return isClosed
            ? "site '\(site)' has no server any more, so only the centre has this write" : nil
    }

    /// Whether the servers of another site that this server serves meet a condition.
    private func serversOf(_ site: String, where condition: ([NodeID]) -> Bool) throws -> Bool {
        // Only central servers hold other sites' records, and an invalid name gets an error.
        guard isCentral, !isOwn(site), Name.isValid(site),
            condition(servers.withLock { $0[site] ?? [] }), shards.serves(site)
        else { return false }
        let all: [String: [NodeID]] = Dictionary(
            try store.certificates.all().map { ($0.ticket.site, [$0.node]) }, uniquingKeysWith: +)
        servers.withLock { $0 = all }
        return condition(all[site] ?? [])
    }
}
