// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Looks up the site and name of each server that a write's acknowledgement lists. The names come
/// from certificates, so storing any certificate invalidates the cache.
final class ServerNames: Sendable {
    private struct Cache {
        var version: Int = 0
        var servers: BoundedCache<NodeID, Acknowledgement.Server> = BoundedCache(capacity: 1024)
    }

    /// The list for a write that is only on this server.
    let onlyOwn: [Acknowledgement.Server]
    let ownNode: NodeID
    private let store: StoreReader
    private let cache = Mutex(Cache())

    init(store: StoreReader) {
        let own: Certificate = store.identity.certificate
        (self.store, ownNode) = (store, own.node)
        onlyOwn = [Acknowledgement.Server(site: own.ticket.site, name: own.ticket.node)]
    }

    /// Returns nil unless all names are in memory.
    func cached(_ nodes: [NodeID]) -> [Acknowledgement.Server]? {
        let version: Int = store.certificates.version
        let servers: [Acknowledgement.Server] = cache.withLock { cache in
            if cache.version < version { cache = Cache(version: version) }
            return nodes.compactMap { $0 == ownNode ? onlyOwn.first : cache.servers[$0] }
        }
        return servers.count == nodes.count ? servers : nil
    }

    /// Reads the database.
    func load(_ node: NodeID) -> Acknowledgement.Server {
        if node == ownNode { return onlyOwn[0] }
        let version: Int = store.certificates.version
        guard let ticket = ticket(of: node) else {
            return Acknowledgement.Server(site: nil, name: node.description)
        }
        let server = Acknowledgement.Server(site: ticket.site, name: ticket.node)
        cache.withLock { cache in
            if cache.version == version { cache.servers[node] = server }
        }
        return server
    }

    /// Reads the database.
    private func ticket(of node: NodeID) -> Ticket? {
        store.attempt("read a certificate") { try store.certificates.latest(of: node) }??.ticket
    }
}
