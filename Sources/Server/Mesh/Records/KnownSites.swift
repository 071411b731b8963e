// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Detects mistyped site names. They are not refused, because an operator may prepare a site's
/// records before its first server joins.
package final class KnownSites: Sendable {
    private let store: StoreReader
    private let shards: ShardService
    /// Caches the sites of all certificates. A site never becomes unknown again.
    private let names = Mutex<Set<String>>([])

    init(store: StoreReader, shards: ShardService) {
        (self.store, self.shards) = (store, shards)
    }

    /// A warning if no server of `site` has joined the mesh. May read the database.
    package func warning(about site: String?) throws -> String? {
        // Only central servers hold other sites' records, and an invalid name gets an error.
        guard let site, store.fleetConfig.certificate.ticket.isCentral, Name.isValid(site),
            !names.withLock({ $0.contains(site) }),
            shards.serves(site)
        else { return nil }
        let all = Set(try store.certificates.all().map(\.ticket.site))
            .union([store.fleetConfig.certificate.ticket.site])
        names.withLock { $0 = all }
        if all.contains(site) { return nil }
        return "no server of site '\(site)' has joined yet; check the name with 'meshctl sites'"
    }
}
