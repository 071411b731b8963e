// SPDX-License-Identifier: Apache-2.0

import Mesh
import MeshCore
import MeshCrypto
import MeshDiscovery
import MeshEngine
import MeshLink
import MeshMembership
import MeshReplication
import MeshRuntime
import MeshStore
import MeshTransport
import MeshTrust
import NIOPosix

/// The only server of one site in a `Crowd`. It has its own certificate, TCP link and real engine,
/// so it pings, reports, asks for confirmations and runs anti-entropy as `meshd` does.
final class CrowdSite {
    enum Event: Sendable {
        case input(Input)
        case linked(LinkConnection, LinkMachine.Peer)
        /// The centre has acknowledged an order.
        case acknowledged
    }

    var orders: OrderLog
    /// While this is set, the site has no link and its dial waits.
    var isOffline: Bool = false {
        didSet { if isOffline { connection?.abort() } }
    }

    private var engine: Engine
    private var connection: LinkConnection?
    private var wantsToDial: Bool = false
    private let port: LinkPort
    private let centre: Address
    private let store: CrowdStore
    private let post: @Sendable (Event) -> Void
    private let started: ContinuousClock.Instant = .now

    /// - Parameter post: queues an event for `handle`.
    init(
        _ site: String, enrolKey: SigningKey, centre: Address, store: CrowdStore,
        group: MultiThreadedEventLoopGroup, post: @escaping @Sendable (Event) -> Void
    ) {
        self.centre = centre
        self.store = store
        self.post = post
        let mesh: DataDirectory.Identity = store.shared.reader.identity
        let key: SigningKey = BenchFixture.key()
        let identity: LinkIdentity = Self.enrol(key, at: site, in: mesh, by: enrolKey)
        let callbacks = LinkCallbacks(
            established: { post(.linked($0, $1)) },
            message: { post(.input(.message(LinkID($0.number), $1))) },
            closed: { post(.input(.linkDown(LinkID($0.number), reason: .transport($2)))) },
            newRoot: { _ in })
        port = LinkPort(group: group, identity: identity, callbacks: callbacks, compresses: true)
        let start = Instant(nanoseconds: 0)
        let membership = Membership(
            Membership.Identity(key: key, mesh: mesh.root.meshID, site: site, isCentral: false),
            incarnation: Incarnation(1), port: 9, seed: .random(in: .min ... .max), now: start)
        engine = Engine(
            own: identity.certificate, membership: membership, seeds: [centre],
            secrets: mesh.secrets.changes, seed: .random(in: .min ... .max), now: start)
        orders = OrderLog(site: site, key: key, mesh: mesh.root.meshID)
        post(.input(.listening(hosts: [centre.host])))
    }

    var isLinked: Bool { connection != nil }

    /// Whether the centre has confirmed every order that was placed.
    var isDelivered: Bool { engine.unsent(now: now)?.isEmpty == true }

    private var now: Instant { Instant(nanoseconds: (ContinuousClock.now - started).nanoseconds) }

    func tick() throws {
        try step(.tick(wall: CrowdStore.wall))
        guard wantsToDial, !isOffline else { return }
        wantsToDial = false
        Task { [port, centre, post] in
            do { try await port.dial(centre, known: nil) } catch {
                let failure = DialFailure(.unreachable, "\(error)")
                post(.input(.dialFailed(address: centre, failure)))
            }
        }
    }

    /// Places the next signed order, and returns false if none is left. Unless the site is offline,
    /// it asks for the centre's acknowledgement.
    func placeOrder() throws -> Bool {
        guard let order = orders.place() else { return false }
        try step(.committed([order]))
        if isOffline { return true }
        let write = AckTracker.PendingWrite(
            number: order.through,
            parts: [
                .init(
                    scope: order.scope,
                    ownCommit: Dot(author: order.author, sequence: order.through))
            ], since: now, level: .central,
            deadline: now.advanced(by: .seconds(3600)))
        try step(.acknowledge(write))
        return true
    }

    func handle(_ event: Event) throws {
        switch event {
        case .input(let input):
            if case .linkDown(let id, _) = input, id.number == connection?.number {
                connection = nil
            }
            try step(input)
        case .linked(let link, let peer):
            if isOffline { link.abort() }
            connection = link
            let origin = LinkOrigin(
                remote: "\(centre)", dialled: centre, isLocal: false, host: centre.host,
                datagramKey: Bytes32(Sodium.random(32)) ?? .zero)
            try step(.linkUp(LinkID(link.number), peer, origin))
        case .acknowledged: break
        }
    }

    private func step(_ input: Input) throws {
        var messages: [[UInt8]] = []
        var responses: [Input?] = []
        for effect in engine.step(input, at: now) {
            switch effect {
            case .send(_, let message): messages.append(message.encoded)
            case .close: connection?.close()
            case .dial: wantsToDial = true
            case .acknowledged(_, let status) where status.isMet: post(.acknowledged)
            case .ingest(let link, let request):
                store.shared.writer.ingest([request.received]) { [post] result in
                    // Anti-entropy fetches the commits again after a failure.
                    let outcome: IngestOutcome = (try? result.get().first) ?? .unavailable
                    post(.input(.ingested(link, request, outcome)))
                }
            case .store(let request): responses.append(try store.respond(to: request, with: orders))
            default: break
            }
        }
        if !messages.isEmpty { connection?.send(messages) }
        for case let response? in responses { try step(response) }
    }

    private static func enrol(
        _ key: SigningKey, at site: String, in mesh: DataDirectory.Identity, by enrolKey: SigningKey
    ) -> LinkIdentity {
        let ticketKey: SigningKey = BenchFixture.key()
        let linkKey = AgreementKey(secret: BenchFixture.key().seed)
        let ticket = Ticket(
            key: ticketKey.publicKey.id,
            serial: Ticket.serial(milliseconds: CrowdStore.wall, random: Sodium.random(10)),
            site: site, node: "only", isCentral: false, groups: [],
            grants: Grant.edge(site: site, groups: []), needsApproval: false)
        let file = TicketFile(
            root: mesh.root, enrol: enrolKey, secrets: mesh.secrets, ticketSeed: ticketKey.seed,
            ticket: ticket, seeds: [])
        return LinkIdentity(
            certificate: file.certificate(node: key, linkKey: linkKey.publicKey), key: linkKey,
            root: mesh.root, secrets: mesh.secrets, version: meshVersion)
    }
}
