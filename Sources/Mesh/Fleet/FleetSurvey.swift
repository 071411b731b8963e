// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshDiscovery
internal import MeshEngine
internal import MeshHealth
internal import MeshMembership
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Collects the facts for the health rules from the engine and the store. It judges nothing.
struct FleetSurvey {
    /// One known server.
    struct Server {
        let certificate: Certificate
        let facts: ServerFacts
        let link: PeerStatus?
    }

    /// A replaced server's links come and go, so one that was heard this recently still runs.
    private static let recently = Duration.seconds(60)

    private let node: MeshNode
    let snapshot: NodeSnapshot
    /// All servers, this one included, by site and name.
    private(set) var servers: [Server] = []
    private let names: [NodeID: String]

    /// Reads the database, so it must not run on an event loop.
    init(_ node: MeshNode) async throws {
        self.node = node
        snapshot = await node.snapshot()
        let certificates = try node.store.certificates().map(node.store.fleet.state.current)
        names = Dictionary(certificates.map { ($0.node, $0.ticket.node) }) { first, _ in first }
        // The elements are large, so neither the links nor the servers are moved more than once.
        let links = Dictionary(zip(snapshot.peers.lazy.map(\.certificate.node), 0...)) { first, _ in
            first
        }
        servers.reserveCapacity(certificates.count)
        // A partition also knows the authors of shared records, but not how they are.
        let range = node.certificate.ticket.servedRange ?? .all
        for certificate in certificates
        where certificate.ticket.isCentral || range.contains(site: certificate.ticket.site) {
            let link = links[certificate.node].map { snapshot.peers[$0] }
            let facts = certificate.node == node.certificate.node ? own : peer(certificate, link)
            servers.append(Server(certificate: certificate, facts: facts, link: link))
        }
    }

    /// The name of a server, without its site.
    func name(of id: NodeID?) -> String? { id.flatMap { names[$0] } }

    /// This site's records that the centre has not confirmed; nil if they cannot be known.
    var unsent: PendingRecords? { snapshot.unsent.map { PendingRecords(sum: $0.values) } }

    var isCentreReachable: Bool {
        node.certificate.ticket.isCentral || snapshot.centre == .reachable
    }

    /// How far the peers' clocks are ahead of this host's, at the median.
    var medianClockOffset: Duration? {
        let offsets = snapshot.peers.compactMap(\.clockOffset).sorted()
        return offsets.isEmpty ? nil : offsets[offsets.count / 2]
    }

    var addresses: [AddressFacts] {
        snapshot.addresses.map { target in
            var facts = AddressFacts(target.address.description, source: target.rung)
            (facts.node, facts.nodeName) = (target.node, name(of: target.node))
            facts.dials = target.dials
            (facts.failures, facts.lastFailure) = (target.failures, target.lastFailure)
            return facts
        }
    }

    /// - Parameter scope: limits the count of corrupt records to one scope.
    func facts(in scope: Scope? = nil) throws -> HealthFacts {
        let (store, certificate) = (node.store, node.certificate)
        var facts = HealthFacts(own: own)
        if store.isRevoked(certificate) {
            facts.own.standing.state = .revoked
            facts.own.revocationReason = try revocationReason(of: certificate)
        }
        facts.peers = servers.map(\.facts)
        facts.peers.removeAll { $0.id == certificate.node }
        (facts.centre, facts.addresses) = (snapshot.centre, addresses)
        (facts.unsent, facts.missing) = (snapshot.unsent, snapshot.missing)
        facts.directory = node.dataDirectory
        facts.isDiskFull = store.statistics.isDiskFull.load(ordering: .relaxed)
        facts.corruptRecords = try corruptRecords(in: scope)
        facts.rebuilds = node.storageWarnings
        facts.clockError = snapshot.clockError.map { .zero - $0 }
        if !certificate.isApproved { facts.unapprovedFingerprint = "\(certificate.fingerprint)" }
        facts.unapproved = snapshot.waiting.map { (Self.name($0.certificate), $0.remote) }
        facts.locked = snapshot.locked.map { (Self.name($0.certificate), $0.host) }
        facts.keyHoldersWithoutCentre = snapshot.keepers.flatMap {
            $0.isWithCentre ? nil : $0.count
        }
        facts.reusedTickets = snapshot.doubles.map {
            (Self.name($0.second), $0.first.node, $0.second.node)
        }
        (facts.isReplaced, facts.isCopied) = (snapshot.successor != nil, snapshot.hasTwin)
        facts.forked = try store.forkedAuthors().map { author in
            servers.first { $0.facts.id == author.node }?.facts.name ?? "\(author)"
        }
        return facts
    }

    var discovery: DiscoveryFacts {
        let log = snapshot.discovery
        var facts = DiscoveryFacts()
        (facts.isEnabled, facts.addresses) = (node.isDiscovering, addresses)
        facts.missingInterfaces = log.missingInterfaces
        facts.rejected = log.strangers.map { ($0.host, $0.code, $0.reason, $0.count) }
        guard let began = log.began else { return facts }
        facts.interfaces = log.interfaces.map { used in
            var interface = DiscoveryFacts.Interface(used.name)
            (interface.sent, interface.error) = (used.sent, used.error)
            interface.silence = snapshot.at.since(max(used.last ?? began, began))
            interface.linked = snapshot.peers.filter { $0.origin.interface == used.name }
                .map(\.certificate.ticket.node)
            return interface
        }
        return facts
    }

    func revocationReason(of certificate: Certificate) throws -> String? {
        try node.store.revocations().first {
            $0.node == certificate.node || $0.serials.contains(certificate.ticket.serial)
        }?.reason
    }

    /// Once every linked peer is in sync after the damage, none has the records: the count is 0.
    private func corruptRecords(in scope: Scope?) throws -> Int {
        let sinceDamage = node.store.statistics.sinceDamage ?? node.uptime
        let isSettled = snapshot.peers.allSatisfy { peer in
            peer.exchange.inStep.map { snapshot.at.since($0) < sinceDamage } ?? false
        }
        return isSettled && !snapshot.peers.isEmpty ? 0 : try node.store.damageCount(in: scope)
    }

    private var own: ServerFacts {
        let ticket = node.certificate.ticket
        var facts = ServerFacts(
            id: node.certificate.node,
            standing: ServerStanding(
                own: ticket.node, site: ticket.site, snapshot.reports, unsent: unsent))
        facts.isCentral = ticket.isCentral
        return facts
    }

    private func peer(_ certificate: Certificate, _ link: PeerStatus?) -> ServerFacts {
        let (id, ticket, now) = (certificate.node, certificate.ticket, snapshot.at)
        let (member, exchange) = (snapshot.members[id], snapshot.exchanges[id])
        let standing = ServerStanding(
            name: ticket.node, site: ticket.site, member, exchange, peer: link,
            reports: snapshot.reports, node: id, isRevoked: node.store.isRevoked(certificate),
            overdue: snapshot.overdue, now: now)
        var facts = ServerFacts(id: id, standing: standing)
        facts.isCentral = ticket.isCentral
        facts.syncAge = exchange?.inStep.map { now.since($0) }
        facts.clockOffset = link?.clockOffset
        if let link {
            facts.path = .link(address: link.origin.remote, isLocal: link.origin.isLocal)
        } else if let member, member.state == .alive {
            facts.path = .relay(member.vouchers.compactMap { names[$0] }.min())
        }
        if let member, member.state == .left, member.presence?.status != .left {
            facts.runsAfterReplacement =
                member.lastHeard.map { now.since($0) < Self.recently } ?? false
        }
        return facts
    }

    private static func name(_ certificate: Certificate) -> String {
        "\(certificate.ticket.site)/\(certificate.ticket.node)"
    }
}
