// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshTrust

/// The addresses at which apps reach the servers of this site.
struct SiteAddresses {
    let store: Store

    private var statusScope: Scope { Self.scope(of: store.site) }

    static func scope(of site: String) -> Scope {
        Scope(namespace: ContentSpecification.statusNamespace, audience: .site(site))
    }

    /// Where apps reach the servers of this site, as each says of itself.
    func appAddresses() throws -> [NodeID: AppAddresses] {
        try store.caches.addresses.value {
            var all: [NodeID: AppAddresses] = [:]
            let states = try store.list(
                statusScope, prefix: AppAddresses.prefix, after: nil, limit: 1000)
            for version in states.flatMap(\.versions) {
                // Only what a server says of itself counts.
                let author = version.dot.author.node
                guard let said = try? AppAddresses(decoding: version.record.body),
                    try AppAddresses.key(of: author) == version.record.key
                else { continue }
                all[author] = said
            }
            return all
        }
    }

    /// Tells the site where apps reach this server, unless that was told.
    func tell(_ addresses: AppAddresses) async throws {
        let node = store.identity.certificate.node
        let known = try appAddresses()[node]
        if known ?? AppAddresses([]) == addresses { return }
        let write = Write(
            .put, try AppAddresses.key(of: node), contentType: AppAddresses.contentType,
            body: addresses.encoded)
        _ = try await store.write(WriteRequest(scope: statusScope, writes: [write]))
    }

    /// Who says that it holds the address that the site's servers share; nil if nobody has.
    func holder(ofAddress address: String) throws -> NodeID? {
        try store.get(AppAddresses.key(ofShared: address), in: statusScope)?.value?.dot.author.node
    }

    /// Says that this server holds it.
    func claim(address: String) async throws {
        let write = Write(
            .put, try AppAddresses.key(ofShared: address), contentType: AppAddresses.contentType)
        _ = try await store.write(WriteRequest(scope: statusScope, writes: [write]))
    }

    /// Says that it can hold it no more.
    func release(address: String) async throws {
        let write = Write(.delete, try AppAddresses.key(ofShared: address))
        _ = try await store.write(WriteRequest(scope: statusScope, writes: [write]))
    }
}
