// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Detects mistyped site names. They are not refused, because an operator may prepare a site's
/// records before its first server joins.
package final class KnownSites: Sendable {
    private let node: MeshNode
    /// Caches the sites of all certificates. A site never becomes unknown again.
    private let names = Mutex<Set<String>>([])

    package init(_ node: MeshNode) { self.node = node }

    /// A warning if no server of `site` has joined the mesh. May read the database.
    package func warning(about site: String?) throws -> String? {
        // Only central servers hold other sites' records, and an invalid name gets an error.
        guard let site, node.certificate.ticket.isCentral, Name.isValid(site),
            !names.withLock({ $0.contains(site) }),
            !node.partitions.isDivided
                || node.partitions.map.share(of: site).owner == node.store.site
        else { return nil }
        let all = Set(try node.store.certificates.all().map(\.ticket.site))
            .union([node.certificate.ticket.site])
        names.withLock { $0 = all }
        if all.contains(site) { return nil }
        return "no server of site '\(site)' has joined yet; check the name with 'meshctl sites'"
    }
}
