// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshDiscovery
internal import MeshEngine
internal import MeshLink
internal import MeshMembership
internal import MeshReplication
internal import MeshStore
internal import MeshTrust

/// Measures how the cost of membership and broadcast grows with the size of a site.
///
/// It runs real engines in virtual time, without disks. Links open without a handshake,
/// anti-entropy rounds always fail, and a store is reduced to the frontier of each log.
package final class SiteSimulation {
    final class Server {
        let index: Int
        let identity: DataDirectory.Identity
        var engine: Engine?
        var links: [LinkID: LinkEnd] = [:]
        var nextLink: UInt64 = 1
        var frontiers: [LogName: UInt64] = [:]
        var sent = 0
        var sentBytes = 0

        init(index: Int, identity: DataDirectory.Identity) {
            self.index = index
            self.identity = identity
        }

        var address: Address { SimulatedTrust.address("h\(index)") }
    }

    /// One end of a connection.
    struct LinkEnd {
        let peer: Server
        let peerLink: LinkID
        var lastArrival: Instant
    }

    private static let scope = Scope(namespace: "notes", audience: .site("s"))

    private(set) var now = Instant(nanoseconds: 0)
    private var events = EventQueue()
    private var random: SeededGenerator
    private(set) var servers: [Server] = []
    private var certificates: [[UInt8]: Certificate] = [:]
    private var encodedCertificates: [NodeID: [UInt8]] = [:]
    /// The probability that a packet is lost.
    package var loss = 0.0
    /// How often a commit has crossed a link, including duplicates.
    package private(set) var commitDeliveries = 0

    /// Creates a site whose servers all start within the first second.
    package init(servers count: Int, seed: UInt64) {
        random = SeededGenerator(seed: seed)
        let trust = SimulatedTrust(seed: random.next())
        for index in 0..<count {
            let identity = trust.identity("n\(index)", site: "s", isCentral: false, seeds: [])
            certificates[identity.certificate.encoded] = identity.certificate
            encodedCertificates[identity.certificate.node] = identity.certificate.encoded
            servers.append(Server(index: index, identity: identity))
        }
        for server in servers {
            let delay = Duration.microseconds(Int(random.next() % 1_000_000))
            schedule(after: delay) { self.start(server) }
        }
    }

    private func schedule(after delay: Duration, _ action: @escaping () -> Void) {
        events.add(at: now.advanced(by: delay), action)
    }

    package func run(_ duration: Duration) {
        let end = now.advanced(by: duration)
        while let event = events.next(by: end) {
            now = event.at
            event.action()
        }
        now = end
    }

    /// Advances virtual time in steps of 100 ms until `condition` holds.
    ///
    /// - Returns: The elapsed time, or nil after the timeout.
    package func run(atMost timeout: Duration, until condition: () -> Bool) -> Duration? {
        let begin = now
        while !condition() {
            guard now.since(begin) < timeout else { return nil }
            run(.milliseconds(100))
        }
        return now.since(begin)
    }

    // MARK: Servers

    private func start(_ server: Server) {
        let membership = Membership(
            Membership.Identity(
                key: server.identity.nodeKey, mesh: server.identity.root.meshID, site: "s",
                isCentral: false),
            incarnation: Incarnation(UInt64(now.nanoseconds / 1_000_000) + 1), port: 7374,
            seed: random.next(), now: now)
        server.engine = Engine(
            own: server.identity.certificate, membership: membership, seeds: [],
            seed: random.next(), now: now)
        tick(server)
    }

    private func tick(_ server: Server) {
        guard server.engine != nil else { return }
        post(server, .tick(wall: 1_700_000_000_000))
        schedule(after: random.jittered(.milliseconds(200), by: 0.1)) { self.tick(server) }
    }

    /// Kills a server. Its peers see their links reset, unless it dies `silently`.
    package func kill(_ index: Int, silently: Bool) {
        let server = servers[index]
        server.engine = nil
        let links = server.links
        server.links = [:]
        guard !silently else { return }
        for id in links.keys.sorted() {
            if let link = links[id] { drop(link, "reset") }
        }
    }

    private func drop(_ link: LinkEnd, _ reason: String) {
        schedule(after: latency()) {
            guard link.peer.links.removeValue(forKey: link.peerLink) != nil else { return }
            self.post(link.peer, .linkDown(link.peerLink, reason: .transport(reason)))
        }
    }

    /// The number of servers that see exactly `others` live peers.
    package func countSeeingPeers(_ others: Int) -> Int {
        servers.count { server in
            (server.engine?.membership.siteSize ?? 0) - 1 == others
        }
    }

    /// The number of running servers that consider a server unreachable.
    package func countDetectingFailure(of index: Int) -> Int {
        let node = servers[index].identity.certificate.node
        return servers.count { $0.engine?.membership.member(node)?.state == .away }
    }

    /// How often the running servers have declared a peer unreachable.
    package var unreachableCount: UInt64 {
        servers.reduce(0) { $0 + ($1.engine?.counters[.memberAway] ?? 0) }
    }

    /// The totals of all datagrams, link messages and beacons.
    package var sent: (messages: Int, bytes: Int) {
        servers.reduce((0, 0)) { ($0.0 + $1.sent, $0.1 + $1.sentBytes) }
    }

    /// The number of links of each running server.
    package var linkCounts: [Int] { servers.filter { $0.engine != nil }.map(\.links.count) }

    /// Signs a commit of one record, and passes it to the server's engine as a local write.
    package func write(_ index: Int, sequence: UInt64) throws {
        let server = servers[index]
        let mesh = server.identity.root.meshID
        let author = Author(node: server.identity.certificate.node, generation: WriterGeneration(1))
        let record = Record(
            kind: .put, stamp: HybridTime(sequence), key: try RecordKey("notes/\(sequence)"),
            context: .empty, contentType: "text/plain", body: [UInt8](repeating: 0x61, count: 100))
        let bytes = record.encoded
        let commit = Commit(
            signing: [bytes], ids: [Record.id(of: bytes, in: mesh)], scope: Self.scope,
            author: author, first: sequence,
            previous: sequence == 1 ? .zero : Digest(server.identity.certificate.node.bytes),
            policy: .builtIn, key: server.identity.nodeKey, mesh: mesh)
        server.frontiers[LogName(scope: Self.scope, author: author)] = sequence
        let message = CommitsMessage(
            scope: Self.scope, author: author, after: sequence - 1, through: sequence,
            commits: [commit])
        post(server, .committed([message]))
    }

    /// The number of running servers that have a server's log up to `sequence`.
    package func replicaCount(of index: Int, sequence: UInt64) -> Int {
        let node = servers[index].identity.certificate.node
        return servers.count { server in
            server.engine != nil
                && server.frontiers.contains { $0.key.author.node == node && $0.value >= sequence }
        }
    }

    // MARK: Engine

    private func post(_ server: Server, _ input: Input) {
        guard server.engine != nil else { return }
        for effect in server.engine?.step(input, at: now) ?? [] { perform(server, effect) }
    }

    private func perform(_ server: Server, _ effect: Effect) {
        switch effect {
        case .send(let id, let message): send(server, id, message: message)
        case .close(let id, let reason):
            guard let link = server.links.removeValue(forKey: id) else { return }
            drop(link, "\(reason)")
            post(server, .linkDown(id, reason: reason))
        case .dial(let address, _): dial(server, address)
        case .datagram(let address, let bytes):
            recordSend(server, bytes.count + 42)
            guard let target = resolve(address), !isLost() else { return }
            schedule(after: latency()) {
                self.post(target, .datagram(bytes, from: "h\(server.index)"))
            }
        case .beacon: beacon(server)
        case .store(.computeSync(let id, let session, _)):
            schedule(after: .milliseconds(1)) {
                self.post(server, .syncComputed(id, session, .failed))
            }
        case .ingest(let id, let ticket): ingest(server, id, ticket: ticket)
        case .store(.saveCertificate(let id, let bytes)):
            post(server, .certificateVerified(id, certificates[bytes]))
        case .store(.findCertificates(let id, let node)):
            post(server, .certificatesFound(id, encodedCertificates[node].map { [$0] } ?? []))
        // These servers have no store, no keys to change and no clients.
        case .store, .setWriteTimer, .correctClock, .log, .saveMeshSecret, .saveApproval,
            .handedOver, .openTunnel, .tunnel, .saveKeyHolder, .saveFleetReceipt, .acknowledged,
            .transferRights,
            .rightsSearchEnded, .rightsChanged, .storeFence, .fenceRoundEnded, .readyToStop,
            .changeCustody:
            break
        }
    }

    private func ingest(_ server: Server, _ id: LinkID, ticket: IngestRequest) {
        let message = ticket.message
        let log = LogName(scope: message.scope, author: message.author)
        let frontier = server.frontiers[log] ?? 0
        var outcome = IngestOutcome()
        outcome.frontier = max(frontier, message.through)
        outcome.authorSite = "s"
        commitDeliveries += 1
        if message.through <= frontier {
            outcome.isDuplicate = true
        } else if message.after > frontier {
            outcome.hasGap = true
        } else {
            outcome.hasAdvanced = true
            server.frontiers[log] = message.through
        }
        post(server, .ingested(id, ticket, outcome))
    }

    // MARK: Network

    private func recordSend(_ server: Server, _ bytes: Int) {
        server.sent += 1
        server.sentBytes += bytes
    }

    private func isLost() -> Bool {
        loss > 0 && Double(random.next() >> 11) / Double(1 << 53) < loss
    }

    private func latency() -> Duration { random.jittered(.microseconds(300), by: 0.3) }

    private func resolve(_ address: Address) -> Server? {
        guard let number = Int(address.host.dropFirst()),
            servers.indices.contains(number)
        else { return nil }
        return servers[number]
    }

    private func beacon(_ server: Server) {
        recordSend(server, 120 + 42)
        let incarnation = server.engine?.membership.presence.version.incarnation ?? 0
        let node = server.identity.certificate.node
        for target in servers where target !== server && !isLost() {
            schedule(after: latency()) {
                self.post(
                    target, .beaconReceived(node, Incarnation(incarnation), address: server.address)
                )
            }
        }
    }

    private func dial(_ server: Server, _ address: Address) {
        guard let target = resolve(address), target.engine != nil else {
            return schedule(after: .seconds(2)) {
                self.post(
                    server, .dialFailed(address: address, DialFailure(.unreachable, "timed out")))
            }
        }
        schedule(after: latency() * 3) {
            guard target.engine != nil, server.engine != nil else {
                return self.post(
                    server, .dialFailed(address: address, DialFailure(.unreachable, "refused")))
            }
            let ends = [self.open(server), self.open(target)]
            for (index, (local, remote)) in [(server, target), (target, server)].enumerated() {
                local.links[ends[index]] = LinkEnd(
                    peer: remote, peerLink: ends[1 - index], lastArrival: self.now)
            }
            for (index, (local, remote)) in [(server, target), (target, server)].enumerated() {
                let origin = LinkOrigin(
                    remote: remote.address.description, dialled: index == 0 ? address : nil,
                    isLocal: true,
                    host: "h\(remote.index)", datagramKey: SimulatedTrust.bytes(&self.random))
                let peer = LinkMachine.Peer(
                    certificate: remote.identity.certificate, version: "0", salt: Salt([0]))
                self.post(local, .linkUp(ends[index], peer, origin))
            }
        }
    }

    private func open(_ server: Server) -> LinkID {
        defer { server.nextLink += 1 }
        return LinkID(server.nextLink)
    }

    private func send(_ server: Server, _ id: LinkID, message: LinkMessage) {
        guard var link = server.links[id] else { return }
        let bytes = message.encoded
        recordSend(server, bytes.count + 18 + 66)
        var delay = latency()
        // TCP doubles its retransmission timeout (RFC 6298), starting from Linux's minimum.
        var backoff = Duration.milliseconds(200)
        while isLost(), backoff < .seconds(60) {
            delay += backoff
            backoff *= 2
        }
        link.lastArrival = max(
            now.advanced(by: delay), link.lastArrival.advanced(by: .nanoseconds(1)))
        server.links[id] = link
        let (peer, peerLink) = (link.peer, link.peerLink)
        events.add(at: link.lastArrival) {
            if peer.links[peerLink] != nil { self.post(peer, .message(peerLink, bytes)) }
        }
    }
}
