// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshDiscovery
internal import MeshEngine
internal import MeshHealth
internal import MeshMembership
internal import MeshStore
internal import MeshTrust

/// A snapshot of all known servers, which joins their certificates with the engine's state.
/// `HealthSnapshot` evaluates it.
struct FleetSnapshot {
    struct Server {
        let certificate: Certificate
        let facts: ServerFacts
        let link: PeerStatus?
    }

    /// A replaced server's links come and go, so it counts as still running if it was heard from
    /// within this period.
    private static let recentPeriod = Duration.seconds(60)

    private let sources: FleetSources
    private var store: StoreReader { sources.store }
    let engineState: NodeSnapshot
    /// All servers, this one included, by site and name.
    private(set) var servers: [Server] = []
    private let names: [NodeID: String]
    /// This server's record counts, if the centre has all of these records.
    private var delivered: [Scope: UInt64]?

    /// Reads the database, so it must not run on an event loop.
    init(_ sources: FleetSources) async throws {
        await self.init(sources, certificates: try sources.store.certificates.latest())
    }

    init(
        _ sources: FleetSources, certificates stored: [Certificate],
        recordCounts: [Scope: UInt64]? = nil
    ) async {
        self.sources = sources
        engineState = await sources.engine.snapshot()
        let certificates = stored.map(sources.store.fleetConfig.state.withCurrentGroups)
        names = Dictionary(certificates.map { ($0.node, $0.ticket.node) }) { first, _ in first }
        if store.fleetConfig.certificate.ticket.isCentral || unsent?.count == 0 {
            delivered = recordCounts
        }
        // `PeerStatus` is costly to copy, so this maps each node to its index in `peers`.
        let links = Dictionary(
            zip(engineState.peers.lazy.map(\.certificate.node), 0...),
            uniquingKeysWith: { first, _ in first })
        servers.reserveCapacity(certificates.count)
        // A shard of the centre has certificates from outside its range, but no status for them.
        let range = store.fleetConfig.certificate.ticket.servedRange ?? .all
        for certificate in certificates
        where certificate.ticket.isCentral || range.contains(site: certificate.ticket.site) {
            let link = links[certificate.node].map { engineState.peers[$0] }
            let facts =
                certificate.node == store.fleetConfig.certificate.node
                ? thisServer : peer(certificate, link)
            servers.append(Server(certificate: certificate, facts: facts, link: link))
        }
    }

    /// The name of a server, without its site.
    func name(of id: NodeID?) -> String? { id.flatMap { names[$0] } }

    /// This site's records that the centre has not confirmed; nil if they cannot be known.
    var unsent: PendingRecords? { engineState.unsent.map { PendingRecords(sum: $0.values) } }

    var isCentreReachable: Bool {
        store.fleetConfig.certificate.ticket.isCentral || engineState.centre == .reachable
    }

    /// How far the peers' clocks are ahead of this host's, at the median.
    var medianClockOffset: Duration? {
        let offsets = engineState.peers.compactMap(\.clockOffset).sorted()
        return offsets.isEmpty ? nil : offsets[offsets.count / 2]
    }

    var addresses: [AddressFacts] {
        engineState.addresses.map { target in
            var facts = AddressFacts(target.address.description, source: target.source)
            (facts.node, facts.nodeName) = (target.node, name(of: target.node))
            facts.dials = target.dials
            (facts.failuresInARow, facts.lastFailure) = (target.failures, target.lastFailure)
            return facts
        }
    }

    var discovery: DiscoveryFacts {
        let log = engineState.discovery
        var facts = DiscoveryFacts()
        (facts.isEnabled, facts.addresses) = (sources.isDiscovering, addresses)
        facts.missingInterfaces = log.missingInterfaces
        facts.rejected = log.rejected.map { ($0.host, $0.code, $0.reason, $0.count) }
        guard let began = log.began else { return facts }
        facts.interfaces = log.interfaces.map { used in
            var interface = DiscoveryFacts.Interface(used.name)
            (interface.beaconsSent, interface.error) = (used.sent, used.error)
            interface.silence = engineState.at.since(max(used.lastReceived ?? began, began))
            interface.linked = engineState.peers
                .filter { $0.origin.isLocal && $0.origin.interface == used.name }
                .map(\.certificate.ticket.node)
            return interface
        }
        return facts
    }

    var thisServer: ServerFacts {
        let ticket = store.fleetConfig.certificate.ticket
        var facts = ServerFacts(
            id: store.fleetConfig.certificate.node,
            status: ObservedServer(
                own: ticket.node, site: ticket.site, engineState.reports, unsent: unsent,
                missing: PendingRecords(sum: engineState.missing.values)))
        facts.isCentral = ticket.isCentral
        facts.linkPort = UInt16(exactly: sources.listenPort).flatMap { $0 > 0 ? $0 : nil }
        return facts
    }

    private func peer(_ certificate: Certificate, _ link: PeerStatus?) -> ServerFacts {
        let (id, ticket, now) = (certificate.node, certificate.ticket, engineState.at)
        let (member, exchange) = (engineState.members[id], engineState.syncStates[id])
        let observed = ObservedServer(
            name: ticket.node, site: ticket.site, member, exchange, peer: link,
            reports: engineState.reports, node: id,
            isRevoked: store.revoked.contains(certificate),
            overdue: engineState.overdue,
            unconfirmed: ticket.isCentral && ticket.serves(site: store.site) ? unsent : nil,
            delivered: delivered, now: now)
        var facts = ServerFacts(id: id, status: observed)
        facts.isCentral = ticket.isCentral
        facts.isOfOtherShard = ticket.isCentral && !ticket.serves(site: store.site)
        facts.incompatibility = engineState.discovery.incompatible.issue(
            of: ticket.fullName, at: now)
        facts.syncAge = exchange?.lastInSync.map { now.since($0) }
        facts.resumedFor = link?.resumedAt.map { now.since($0) }
        (facts.clockOffset, facts.linkPort) = (link?.clockOffset, member?.presence?.port)
        facts.keyRequests = engineState.locked.filter { $0.certificate.node == id }
            .map { ($0.host, now.since($0.lastHeard)) }
        if let link {
            facts.path = .link(address: link.origin.remote, isLocal: link.origin.isLocal)
            facts.carrier = link.origin.carrier?.ticket.fullName
        } else if let member, member.state == .alive {
            facts.path = .relay(member.reachableVia.compactMap { names[$0] }.min())
        }
        if let member, member.state == .left, member.presence?.status != .left {
            facts.runsAfterReplacement =
                member.lastHeard.map { $0 > member.since && now.since($0) < Self.recentPeriod }
                ?? false
        }
        return facts
    }
}

extension FleetSnapshot {
    /// Looks up a server by `NAME`, `SITE/NAME` or at least 8 digits of its identity.
    func certificate(of name: String) throws -> Certificate {
        let found: [Server] = matches(of: name)
        guard let server = found.first else {
            throw MeshError(.notFound, "no server '\(name)' is known here")
        }
        guard found.count == 1 else { throw Self.ambiguity(name, found) }
        return server.certificate
    }

    /// The current members with that name, or else the former ones.
    func matches(of name: String) -> [Server] {
        let named = servers.filter {
            $0.facts.status.name == name || $0.facts.name == name
                || (name.count >= 8 && $0.facts.id.description.hasPrefix(name))
        }
        let members = named.filter(\.facts.isMember)
        return members.isEmpty ? named : members
    }

    static func ambiguity(_ name: String, _ matches: [Server]) -> MeshError {
        let names = matches.prefix(20).map {
            "\($0.facts.name) (\($0.facts.id.description.prefix(8)))"
        }
        let more = matches.count > names.count ? " and \(matches.count - names.count) more" : ""
        return MeshError(
            .ambiguous,
            "several servers are called '\(name)': use one of \(names.joined(separator: ", "))\(more)"
        )
    }
}
