// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshMembership
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// The addresses at which applications reach the servers of this site.
///
/// Every method may read the database.
package struct SiteDirectory: Sendable {
    let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    let engine: EngineHandle

    /// The site's servers: this one first, then the reachable ones.
    package func servers() async throws -> ServersView {
        let (own, site) = (store.identity.certificate.node, store.site)
        let members = await engine.snapshot().members
        let addresses = try SiteAddresses(writer: writer).all()
        let servers = try store.certificates.latest().filter {
            $0.ticket.site == site && !store.revoked.contains($0)
        }.map { certificate in
            let id = certificate.node
            let state = id == own ? .alive : members[id]?.state ?? .away
            return ServerView(
                server: certificate.ticket.node, state: state.rawValue,
                urls: addresses[id]?.urls ?? [], here: id == own)
        }.filter { $0.state != Member.State.left.rawValue }
        func rank(_ view: ServerView) -> (Int, String) {
            let states = [Member.State.alive, .suspect].map(\.rawValue)
            return (view.here ? 0 : 1 + (states.firstIndex(of: view.state) ?? 2), view.server)
        }
        var view = ServersView(site: site, servers: servers.sorted { rank($0) < rank($1) })
        view.filled = store.firstFill.isOver
        return view
    }

    package func urls() throws -> [String] {
        try SiteAddresses(writer: writer).all().values.flatMap(\.urls)
    }

    /// Whether this server has taken the name of an earlier one.
    package func isReplacement() throws -> Bool {
        let own: Certificate = store.identity.certificate
        return try store.certificates.latest().contains {
            $0.ticket.site == own.ticket.site && $0.ticket.node == own.ticket.node
                && $0.ticket.serial.lexicographicallyPrecedes(own.ticket.serial)
        }
    }

    /// Publishes this server's URLs to its site, unless they are unchanged.
    package func publish(_ urls: [String]) async throws {
        try await SiteAddresses(writer: writer).advertise(AppAddresses(urls))
    }
}
