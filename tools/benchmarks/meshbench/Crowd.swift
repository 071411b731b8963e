// SPDX-License-Identifier: Apache-2.0

import Foundation
import Mesh
import MeshCore
import MeshCrypto
import MeshDiscovery
import MeshEngine
import MeshLink
import MeshMembership
import MeshReplication
import MeshRuntime
import MeshSQLite
import MeshStore
import MeshTransport
import MeshTrust
import NIOCore
import NIOPosix
import Synchronization

/// `crowd DATA KEYS PORT COUNT [NAME]` loads a central server with many single-server sites.
///
/// Each server has its own certificate, link and real engine, and behaves like an idle server. All
/// run in this process and share one store. DATA is a joined data directory, and KEYS is the key
/// directory from `mesh create`.
///
/// The process prints `linked NUMBER` whenever the number of links changes, and runs until it is
/// killed. On SIGUSR1, every server writes one sales order.
final class Crowd: Sendable {
    private enum Item: Sendable {
        case input(Int, Input)
        case up(Int, LinkConnection, LinkMachine.Peer)
        case down(Int, LinkID, reason: String)
        case tick
        case orders
    }

    private final class Member {
        var engine: Engine
        var connection: LinkConnection?
        let port: LinkPort
        var orders: OrderLog

        init(engine: Engine, port: LinkPort, orders: OrderLog) {
            self.orders = orders
            self.engine = engine
            self.port = port
        }
    }

    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    private let started = ContinuousClock.now
    private let inbox: AsyncStream<Item>
    private let continuation: AsyncStream<Item>.Continuation
    private let store: Store
    private let storeIdentity: DataDirectory.Identity
    private let enrolKey: SigningKey
    private let address: Address
    /// The prefix of the sites' names, so that several crowds can join one mesh.
    private let name: String

    init(data: String, keys: String, port: String, name: String) throws {
        self.name = name
        let directory = DataDirectory(data)
        storeIdentity = try directory.identity()
        guard let seed = Bytes32(try Data(contentsOf: URL(fileURLWithPath: "\(keys)/enrol.key"))),
            let address = Address("127.0.0.1:\(port)")
        else { throw CocoaError(.fileReadCorruptFile) }
        (enrolKey, self.address) = (SigningKey(seed: seed), address)
        store = try Store(
            path: directory.database, identity: storeIdentity, lock: nil,
            wallMilliseconds: { UInt64(Date().timeIntervalSince1970 * 1000) })
        (inbox, continuation) = AsyncStream.makeStream(of: Item.self)
    }

    private var now: Instant {
        let (seconds, attoseconds) = (ContinuousClock.now - started).components
        return Instant(nanoseconds: seconds * 1_000_000_000 + attoseconds / 1_000_000_000)
    }

    private func makeIdentity(_ index: Int) throws -> (LinkIdentity, SigningKey) {
        func secret() throws -> Bytes32 {
            guard let bytes = Bytes32(Sodium.random(32)) else {
                throw SodiumError.initialisation
            }
            return bytes
        }
        let (node, ticketKey) = (SigningKey(seed: try secret()), SigningKey(seed: try secret()))
        let link = AgreementKey(secret: try secret())
        let site = "\(name)-\(index)"
        let ticket = Ticket(
            key: ticketKey.publicKey.id,
            serial: Ticket.serial(
                milliseconds: UInt64(Date().timeIntervalSince1970 * 1000),
                random: Sodium.random(10)),
            site: site, node: "only", isCentral: false, groups: [],
            grants: Grant.edge(site: site, groups: []), needsApproval: false)
        let file = TicketFile(
            root: storeIdentity.root, enrol: enrolKey, secrets: storeIdentity.secrets,
            ticketSeed: ticketKey.seed,
            ticket: ticket, seeds: [])
        let identity = LinkIdentity(
            certificate: file.certificate(node: node, linkKey: link.publicKey), key: link,
            root: storeIdentity.root, secrets: storeIdentity.secrets, version: meshVersion)
        return (identity, node)
    }

    private func makeMember(_ index: Int) throws -> Member {
        let (identity, key) = try makeIdentity(index)
        let continuation = continuation
        let port = LinkPort(
            group: group, identity: identity,
            callbacks: LinkCallbacks(
                established: { continuation.yield(.up(index, $0, $1)) },
                message: { continuation.yield(.input(index, .message(LinkID($0.number), $1))) },
                closed: { continuation.yield(.down(index, LinkID($0.number), reason: $2)) },
                newRoot: { _ in }), compresses: true)
        var generator = SystemRandomNumberGenerator()
        let membership = Membership(
            Membership.Identity(
                key: key, mesh: storeIdentity.root.meshID, site: identity.certificate.ticket.site,
                isCentral: false),
            incarnation: Incarnation(1), port: 9, seed: generator.next(), now: now)
        let engine = Engine(
            own: identity.certificate, membership: membership, seeds: [address],
            secrets: storeIdentity.secrets.changes, seed: generator.next(), now: now)
        let orders = OrderLog(
            site: identity.certificate.ticket.site, key: key, mesh: storeIdentity.root.meshID)
        return Member(engine: engine, port: port, orders: orders)
    }

    func run(_ count: Int) async throws {
        let ticking = Task {
            while !Task.isCancelled {
                continuation.yield(.tick)
                try await Task.sleep(for: .milliseconds(200))
            }
        }
        defer { ticking.cancel() }
        signal(SIGUSR1, SIG_IGN)
        let requests = DispatchSource.makeSignalSource(signal: SIGUSR1, queue: .global())
        requests.setEventHandler { @Sendable [continuation] in continuation.yield(.orders) }
        requests.activate()
        defer { requests.cancel() }
        var members: [Member] = []
        var lastPrinted = 0
        for await item in inbox {
            switch item {
            case .tick:
                for index in members.indices { step(members[index], index, .tick(wall: wall)) }
                let linked = members.count { $0.connection != nil }
                if linked != lastPrinted { print("linked \(linked)") }
                fflush(nil)
                lastPrinted = linked
            case .orders: try sendOrders(members)
            case .up(let index, let connection, let peer):
                members[index].connection = connection
                let origin = LinkOrigin(
                    remote: "\(address)", dialled: address, isLocal: false, host: "127.0.0.1",
                    datagramKey: Bytes32(Sodium.random(32)) ?? .zero)
                step(members[index], index, .linkUp(LinkID(connection.number), peer, origin))
            case .down(let index, let link, let reason):
                let wasUp = members[index].connection?.number == link.number
                if wasUp { members[index].connection = nil }
                step(
                    members[index], index,
                    wasUp
                        ? .linkDown(link, reason: .transport(reason))
                        : .dialFailed(address: address, DialFailure(.unreachable, reason)))
            case .input(let index, let input): step(members[index], index, input)
            }
            // The servers join a few at a time, so that no handshake is refused.
            while members.count < count, members.count(where: { $0.connection == nil }) < 4 {
                members.append(try makeMember(members.count))
                step(members[members.count - 1], members.count - 1, .tick(wall: wall))
            }
        }
    }

    /// Signs one order per server, then pushes them all. They are not in the shared store.
    private func sendOrders(_ members: [Member]) throws {
        guard let policy = try store.reader.policies.current(of: OrderLog.namespace) else {
            // The policy is still on its way from the centre.
            return DispatchQueue.global().asyncAfter(deadline: .now() + 0.1) { [continuation] in
                continuation.yield(.orders)
            }
        }
        let messages = try members.map { try $0.orders.next(under: policy, at: wall) }
        for (index, message) in messages.enumerated() {
            step(members[index], index, .committed([message]))
        }
    }

    private var wall: UInt64 { UInt64(Date().timeIntervalSince1970 * 1000) }

    private func step(_ member: Member, _ index: Int, _ input: Input) {
        for effect in member.engine.step(input, at: now) {
            switch effect {
            case .send(_, let message): member.connection?.send([message.encoded])
            case .close: member.connection?.close()
            case .dial(let address, _):
                let (port, continuation) = (member.port, continuation)
                Task {
                    do { try await port.dial(address, known: nil) } catch {
                        continuation.yield(
                            .input(
                                index,
                                .dialFailed(
                                    address: address, DialFailure(.unreachable, "\(error)"))))
                    }
                }
            case .ingest(let link, let ticket):
                let continuation = continuation
                store.writer.ingest([ticket.received]) { result in
                    let outcome = (try? result.get().first) ?? .unavailable
                    continuation.yield(.input(index, .ingested(link, ticket, outcome)))
                }
            case .store(.computeSync(let link, var session, let message)):
                let outcome = try? store.reader.readDigests {
                    let index = OrderIndex(base: $0, orders: member.orders)
                    if let message { return try session.receive(message, index) }
                    var first = SyncSession.Outcome()
                    first.reply = try session.begin(index)
                    return first
                }
                let result = outcome.map(SyncStepResult.outcome) ?? .failed
                continuation.yield(.input(index, .syncComputed(link, session, result)))
            default:
                if case .store(let request) = effect,
                    let response = StoreRequestHandler(writer: store.writer).respond(to: request)
                {
                    continuation.yield(.input(index, response))
                }
            }
        }
    }
}
