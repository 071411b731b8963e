// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshCrypto
import MeshReplication
import MeshStore
import NIOCore
import NIOPosix

/// `crowd DATA KEYS PORT COUNT [NAME]` loads a central server with many single-server sites.
///
/// DATA is a joined data directory, and KEYS is the key directory from `mesh create`. The process
/// prints `linked COUNT` once all sites have joined, and runs until it is killed. It then takes one
/// command at a time from standard input, and prints `done` after each:
///
/// - `sign N`: Every site signs N orders.
/// - `sell`: The sites place the signed orders in turn, as fast as the centre acknowledges them.
/// - `leave`: All sites lose their links, and place the signed orders offline.
/// - `return`: All sites may dial again. It ends when the centre has confirmed every order.
final class Crowd {
    private enum Item: Sendable {
        case site(Int, CrowdSite.Event)
        case tick(turn: Int)
        case command(String)
        /// Sites sign one at a time, so that the others keep answering pings.
        case sign(site: Int, count: Int)
    }

    private struct UnknownCommand: Error { let line: String }

    /// Every site has a tick once a second, in one of this many turns.
    private static let turns: Int = 20
    /// The centre refuses no handshake if this many sites join at once.
    private static let joiningMax: Int = 16
    /// This many unacknowledged orders keep the centre's queue from running empty.
    private static let ordersInFlightMax: Int = 512

    private let group: MultiThreadedEventLoopGroup = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    private let inbox: (stream: AsyncStream<Item>, continuation: AsyncStream<Item>.Continuation) =
        AsyncStream.makeStream()
    private let store: CrowdStore
    private let enrolKey: SigningKey
    private let centre: Address
    /// The prefix of the sites' names, so that several crowds can join one mesh.
    private let name: String
    private var sites: [CrowdSite] = []
    private var joining: Set<Int> = []
    private var leaving: Set<Int> = []
    private var returning: Set<Int> = []
    private var nextSeller: Int = 0
    private var ordersInFlight: Int = 0

    init(data: String, keys: String, port: String, name: String) throws {
        guard let seed = Bytes32(try Data(contentsOf: URL(fileURLWithPath: "\(keys)/enrol.key"))),
            let address = Address("127.0.0.1:\(port)")
        else { throw CocoaError(.fileReadCorruptFile) }
        self.name = name
        enrolKey = SigningKey(seed: seed)
        centre = address
        store = try CrowdStore(DataDirectory(data))
    }

    func run(_ count: Int) async throws {
        Thread.detachNewThread { [queue = inbox.continuation] in
            while let line = readLine() { queue.yield(.command(line)) }
        }
        inbox.continuation.yield(.tick(turn: 0))
        for await item in inbox.stream {
            while sites.count < count, joining.count < Self.joiningMax { try addSite() }
            switch item {
            case .site(_, .acknowledged):
                ordersInFlight -= 1
                try sell()
            case .site(let index, let event):
                try sites[index].handle(event)
                try advance(index)
            case .tick(let turn): try tick(turn)
            case .command(let line): try perform(line)
            case .sign(let index, let count): try sign(count, at: index)
            }
        }
    }

    private func addSite() throws {
        let index: Int = sites.count
        let site = CrowdSite(
            "\(name)-\(index)", enrolKey: enrolKey, centre: centre, store: store, group: group
        ) { [queue = inbox.continuation] in queue.yield(.site(index, $0)) }
        sites.append(site)
        joining.insert(index)
        try site.tick()
    }

    /// Schedules the next turn only after this one, so that ticks cannot pile up on a busy machine.
    private func tick(_ turn: Int) throws {
        for index in stride(from: turn, to: sites.count, by: Self.turns) { try sites[index].tick() }
        postSoon(.tick(turn: (turn + 1) % Self.turns))
    }

    private func perform(_ line: String) throws {
        switch line {
        case "sell": try sell()
        case "leave":
            leaving = Set(sites.indices)
            for (index, site) in sites.enumerated() {
                site.isOffline = true
                // A site that has no link at present gets no event for its loss.
                try advance(index)
            }
        case "return":
            returning = Set(sites.indices)
            for site in sites { site.isOffline = false }
        default:
            guard line.hasPrefix("sign "), let count = Int(line.dropFirst(5)), count > 0 else {
                throw UnknownCommand(line: line)
            }
            try sign(count, at: 0)
        }
    }

    private func sign(_ count: Int, at index: Int) throws {
        guard index < sites.count else { return say("done") }
        guard let policy = try store.shared.reader.policies.current(of: OrderLog.namespace) else {
            // The policy is still on its way from the centre.
            return postSoon(.sign(site: index, count: count))
        }
        for _ in 0..<count { try sites[index].orders.sign(under: policy, at: CrowdStore.wall) }
        inbox.continuation.yield(.sign(site: index + 1, count: count))
    }

    private func sell() throws {
        while ordersInFlight < Self.ordersInFlightMax, try sites[nextSeller].placeOrder() {
            nextSeller = (nextSeller + 1) % sites.count
            ordersInFlight += 1
        }
        if ordersInFlight == 0 { say("done") }
    }

    /// Checks whether a site has done what the current command waits for.
    private func advance(_ index: Int) throws {
        let site: CrowdSite = sites[index]
        if site.isLinked, joining.remove(index) != nil, joining.isEmpty {
            say("linked \(sites.count)")
        }
        if !site.isLinked, leaving.remove(index) != nil {
            while try site.placeOrder() {}
            if leaving.isEmpty { say("done") }
        }
        if returning.contains(index), site.isLinked, site.isDelivered {
            returning.remove(index)
            if returning.isEmpty { say("done") }
        }
    }

    private func postSoon(_ item: Item) {
        let delay: TimeAmount = .milliseconds(1000 / Int64(Self.turns))
        group.next().scheduleTask(in: delay) { [queue = inbox.continuation] in _ = queue.yield(item)
        }
    }

    private func say(_ line: String) { FileHandle.standardOutput.write(Data("\(line)\n".utf8)) }
}
