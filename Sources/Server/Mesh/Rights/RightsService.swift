// SPDX-License-Identifier: Apache-2.0

public import MeshAPI
package import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Shows who holds the rights to bounded counters, and releases those of a dead server.
///
/// A server's *rights* are the amount that it may subtract from a counter without coordination, so
/// that the total never falls below zero. Rights are *stranded* while only an unreachable server
/// could use them. *Releasing* them lets another server of the site, the *heir*, use them.
public struct RightsService: Sendable {
    /// The search for stranded rights ends after about this many counters.
    static let examinedMax: Int = 10_000

    let writer: StoreWriter
    private var store: StoreReader { writer.reader }

    /// Who may subtract how much of one counter.
    public func holders(
        of key: String, in namespace: String, site: String? = nil
    ) async throws(MeshError) -> CounterRightsView {
        try await store.readers.perform {
            try holders(of: try RecordKey(key), in: namespace, site: site, as: .local)
        }
    }

    /// The servers of this site, with their stranded rights.
    public func site() async throws(MeshError) -> SiteRightsView {
        try await store.readers.perform { try siteView() }
    }

    /// Lets this site use the rights of a server that is switched off, until that server returns.
    ///
    /// Rights can be used twice if that server is running, or no neighbour has its last decrements.
    ///
    /// - Parameter server: `NAME`, `SITE/NAME` or the node ID.
    @discardableResult
    public func release(_ server: String) async throws(MeshError) -> SiteRightsView {
        try await store.readers.perform {
            // Also cancel any earlier release of this server's own rights. Otherwise two servers
            // that died in turn would both be released, and nobody could use their rights.
            let request: WriteRequest = try store.rights.request(
                releasing: [try unreachableNeighbour(server)], endingReleases: [store.author.node])
            _ = try await writer.write(request)
            return try siteView()
        }
    }

    /// Lets a new or restored server use its rights before a peer has confirmed its counters.
    ///
    /// Rights that the server used after its backup or copy was made can then be used again.
    @discardableResult
    public func resume() async throws(MeshError) -> SiteRightsView {
        try await store.readers.perform {
            try store.rights.resume()
            return try siteView()
        }
    }

    package func holders(
        of key: RecordKey, in namespace: String, site: String?, as access: Access
    ) throws -> CounterRightsView {
        try access.requireReading(namespace, key.utf8)
        let resolver = ScopeResolver(store: store)
        let scope: Scope = try resolver.scope(of: namespace, site: site)
        guard try resolver.policy(of: namespace).merge == .counter else {
            throw MeshError(.wrongMerge, "\(namespace) is not a counter namespace")
        }
        try store.repairs.requireComplete(scope)
        guard let cells = try store.get(key, in: scope)?.cells else {
            throw MeshError(.notFound, "\(scope) has no '\(key)'")
        }
        let directory: RightsDirectory = store.rights.directory
        let known: [Certificate] = try store.certificates.latest()
        let rights = CounterRights(cells, succession: directory.succession(in: scope))
        let reserves: [CounterRights.Holder] = rights.reserves
        let holders: [CounterRightsView.Holder] = (rights.holders + reserves).map { holder in
            let certificate = known.first {
                CounterCell.Transfer.shortID(of: $0.node) == holder.shortID
                    || RightsReserve.account(of: $0.node) == holder.shortID
            }
            let digits = String(holder.shortID, radix: 16)
            return CounterRightsView.Holder(
                server: certificate?.ticket.fullName
                    ?? String(repeating: "0", count: 16 - digits.count) + digits,
                rights: holder.amount,
                reachable: certificate.flatMap { isReachable($0, in: directory) },
                setAside: reserves.contains(holder) ? true : nil)
        }
        return CounterRightsView(value: CounterSum(cells).value, holders: holders)
    }

    private func isReachable(_ server: Certificate, in directory: RightsDirectory) -> Bool? {
        let (own, site) = (store.identity.certificate, server.ticket.site)
        if server.node == own.node { return true }
        guard
            site == store.site || own.ticket.serves(site: site)
                || server.ticket.serves(site: store.site)
        else { return nil }
        return directory.servers(of: site).first { $0.node == server.node }
            .map { !$0.isUnreachable && $0.state != .former }
    }

    private func name(of node: NodeID) throws -> String {
        try store.certificates.latest(of: node)?.ticket.fullName ?? node.description
    }

    /// The site's current servers. The directory has none if this one never had a neighbour.
    private func members(in directory: RightsDirectory) -> [RightsDirectory.Server] {
        let all: [RightsDirectory.Server] = directory.servers(of: store.site)
        return all.isEmpty ? [.init(store.author.node, .alive)] : all.filter { $0.state != .former }
    }

    private func unreachableNeighbour(_ subject: String) throws -> NodeID {
        for server in members(in: store.rights.directory) {
            let name: String = try name(of: server.node)
            guard
                [subject, "\(store.site)/\(subject)"].contains(name) || subject == "\(server.node)"
            else { continue }
            guard server.isUnreachable else {
                throw MeshError(
                    .rightsInUse,
                    "\(name) is running, or was a moment ago; switch it off, wait until it is listed as away, and release its rights at another server"
                )
            }
            guard !store.rights.directory.isStarting else {
                throw MeshError(
                    .busy, "this server has just started, and is still looking for \(name)")
            }
            return server.node
        }
        throw MeshError(
            .notFound,
            "\(store.site) has no server '\(subject)'; release a server's rights at another server of its own site, or as SITE/NAME at the centre"
        )
    }

    private func siteView() throws -> SiteRightsView {
        let directory: RightsDirectory = store.rights.directory
        let members: [RightsDirectory.Server] = members(in: directory)
        let (counts, isComplete) = try store.rights.countCounters(
            groupedBy: directory.blockerByOwner, examining: Self.examinedMax)
        let servers: [SiteRightsView.Server] = try members.map { server in
            let holder: NodeID = directory.custody(of: server.node).holder
            return SiteRightsView.Server(
                server: try name(of: server.node), reachable: !server.isUnreachable,
                released: directory.released.contains(server.node),
                stranded: counts[server.shortID] ?? 0,
                holder: holder == server.node ? nil : try name(of: holder))
        }
        return SiteRightsView(
            servers: servers, heir: try directory.heir.map { try name(of: $0.node) },
            complete: isComplete,
            catchingUp: directory.mayLackDecrements ? try name(of: store.author.node) : nil)
    }
}
