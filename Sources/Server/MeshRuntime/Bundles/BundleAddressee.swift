// SPDX-License-Identifier: Apache-2.0

package import MeshBundle
package import MeshCore
internal import MeshReplication
internal import MeshRules
package import MeshStore
internal import MeshTrust

/// The site that a bundle is for: who can decrypt it, what they may read, and what they have.
package struct BundleAddressee: Sendable {
    /// Nil stands for the centre.
    package let site: String?
    package let groups: [String]
    /// What the site has reported. Writing a bundle does not change it, as the file may be lost.
    package let frontier: BundleFrontier
    private let servers: [Certificate]
    private let secret: MeshSecret?
    private let writerHasNeighbour: Bool

    /// - Parameters:
    ///   - groups: those in the tickets of a site of which no server is known here.
    ///   - isNewServer: whether the bundle is for an empty server, whose key may be unknown.
    package init(site: String?, groups: [String] = [], isNewServer: Bool, in store: StoreReader)
        throws
    {
        let own: Ticket = store.identity.certificate.ticket
        if own.isCentral ? site == nil || site == own.defaultSite : site == own.site {
            throw BundleError.refused("a bundle is for another site; name it with --site")
        }
        if own.isCentral, let site, !own.serves(site: site) {
            throw BundleError.refused("another shard serves '\(site)'; export the bundle there")
        }
        let fleet: FleetState = store.fleetConfig.state
        self.site = site
        servers = try Self.members(in: store) { Self.includes($0, in: site, writer: own) }
            .map(fleet.withCurrentGroups)
        // A server without policies has nothing to hide, and can introduce itself only this way.
        let usesSecret: Bool = try isNewServer || (site == nil && !store.accessScopes.hasPolicies())
        guard usesSecret || !servers.isEmpty else {
            throw BundleError.refused(
                "no server of \(Self.name(of: site)) is known here; check the name, or add --new-server"
            )
        }
        secret = usesSecret ? store.identity.secrets.newest : nil
        let declared: [String: Bool] = site.map(fleet.groups) ?? [:]
        self.groups = Set(groups + declared.keys + servers.flatMap(\.groups)).filter {
            declared[$0] != false
        }.sorted()
        let row: LocalStateRow? =
            try isNewServer
            ? nil : store.localState.all(.bundle, named: [Self.rowName(of: site)]).first
        frontier = try row.map { try BundleFrontier(decoding: $0.value) } ?? BundleFrontier()
        writerHasNeighbour = try Self.members(in: store) { $0.site == own.site }
            .contains { $0.ticket.fullName != own.fullName }
        // Once the bundle has begun, only the log can name the cause of a failure.
        if let refusal = try store.read(refusalOfHoles) { throw refusal }
    }

    /// The site's frontier would pass a lost record that the writer's neighbour may still have.
    func refusalOfHoles(in snapshot: any RecordSnapshot) throws -> BundleError? {
        guard writerHasNeighbour else { return nil }
        for scope in try snapshot.scopes() where mayRead(scope) {
            for (log, head) in try snapshot.heads(in: scope, limit: .max)
            where head.firstCorrupt ?? 0 > frontier.logs[log] ?? 0 {
                return .refused(
                    "this server has lost records of \(scope) that the other end lacks; export at another server of this site"
                )
            }
        }
        return nil
    }

    static func name(of site: String?) -> String { site.map { "site '\($0)'" } ?? "the centre" }

    static func rowName(of site: String?) -> [UInt8] { Array((site ?? "@centre").utf8) }

    /// Whether a server may import what `writer` has addressed to a site.
    static func includes(_ server: Ticket, in site: String?, writer: Ticket) -> Bool {
        server.isCentral ? site == nil && server.serves(site: writer.site) : site == server.site
    }

    /// Whether a member has used this server's ticket before it, which also rules out a link.
    static func reusesTicket(_ server: Certificate, in store: StoreReader) throws -> Bool {
        guard let first = try store.peers.firstTicketUsers()[server.ticket.serial] else {
            return false
        }
        return first != server.node && !store.revoked.contains(first)
    }

    /// Leaves out the servers that are revoked or replaced, or have left.
    private static func members(in store: StoreReader, where isWanted: (Ticket) -> Bool) throws
        -> [Certificate]
    {
        let departures: [NodeID: [UInt8]] = try store.peers.departures()
        let members: [Certificate] = try store.certificates.latest().filter {
            try isWanted($0.ticket) && !store.revoked.contains($0)
                && departures[$0.node] == nil && !reusesTicket($0, in: store)
        }
        var names: Set<String> = []
        return Certificate.newestFirst(members).filter { names.insert($0.ticket.fullName).inserted }
    }

    var recipients: [BundleEnvelope.Recipient] {
        servers.map { .server(linkKey: $0.linkKey) } + (secret.map { [.anyMember($0)] } ?? [])
    }

    /// Nil for the centre, which stores every audience.
    var audiences: [Audience]? { site.map { [.all, .site($0)] + groups.map { .group($0) } } }

    /// Each of the site's servers can decrypt the whole bundle, so each needs the grant.
    package func mayRead(_ scope: Scope) -> Bool {
        audiences?.contains(scope.audience) != false
            && servers.allSatisfy { $0.allows(.read, scope) }
    }
}
