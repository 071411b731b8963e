// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Detects a mistyped or forgotten site in a request to the centre.
///
/// Neither is refused: an operator may prepare a site's records before its first server joins, and
/// the centre has records of its own. Its methods may read the database.
package final class KnownSites: Sendable {
    private let store: StoreReader
    private let shards: ShardService
    private let ticket: Ticket
    /// Caches the sites of all certificates. A site never becomes unknown again.
    private let names = Mutex<Set<String>>([])
    private let hasOtherSites: Atomic<Bool>
    /// The latest version of the certificates that was searched for another site.
    private let searchedVersion: Atomic<Int> = Atomic(-1)

    init(store: StoreReader, shards: ShardService) {
        (self.store, self.shards) = (store, shards)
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
        // Only central servers hold other sites' records, and an invalid name gets an error.
        guard let site, isCentral, Name.isValid(site),
            !names.withLock({ $0.contains(site) }),
            shards.serves(site)
        else { return nil }
        let all = Set(try store.certificates.all().map(\.ticket.site))
            .union([ticket.site, ticket.defaultSite])
        names.withLock { $0 = all }
        if all.contains(site) { return nil }
        return "no server of site '\(site)' has joined yet; check the name with 'meshctl sites'"
    }
}
