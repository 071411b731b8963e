// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Reads and writes the API URLs of this site's servers, and which server has its floating IP.
struct SiteAddresses {
    private static let serversMax: Int = 1000

    let writer: StoreWriter
    private var store: StoreReader { writer.reader }

    private var statusScope: Scope { CopyCodec.statusScope(at: store.site) }

    func all() throws -> [NodeID: AppAddresses] {
        try store.cached(from: statusScope) {
            var all: [NodeID: AppAddresses] = [:]
            let states = try store.list(
                statusScope, prefix: AppAddresses.prefix, after: nil, limit: Self.serversMax)
            if states.count == Self.serversMax {
                store.reportTruncation(of: "app addresses", at: Self.serversMax)
            }
            for version in states.flatMap(\.versions) {
                // A server may advertise only its own addresses.
                let author = version.dot.author.node
                guard let advertised = try? AppAddresses(decoding: version.record.body),
                    try AppAddresses.key(of: author) == version.record.key
                else { continue }
                all[author] = advertised
            }
            return all
        }
    }

    /// Publishes this server's addresses, unless they are unchanged.
    func advertise(_ addresses: AppAddresses) async throws {
        let node = store.identity.certificate.node
        let known = try all()[node]
        if known ?? AppAddresses([]) == addresses { return }
        let write = Write(
            .put, try AppAddresses.key(of: node), contentType: AppAddresses.contentType,
            body: addresses.encoded)
        try await writer.write([write], in: statusScope)
    }

    /// The server that has claimed an address that the site's servers share, if any.
    func holder(of address: String) throws -> NodeID? {
        try store.get(AppAddresses.key(ofShared: address), in: statusScope)?.value?.dot.author.node
    }

    func claim(_ address: String) async throws {
        let write = Write(
            .put, try AppAddresses.key(ofShared: address), contentType: AppAddresses.contentType)
        try await writer.write([write], in: statusScope)
    }

    func release(_ address: String) async throws {
        let write = Write(.delete, try AppAddresses.key(ofShared: address))
        try await writer.write([write], in: statusScope)
    }
}
