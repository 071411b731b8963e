// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshReplication
internal import MeshRules
internal import MeshSQLite
internal import MeshStore
internal import MeshTrust

/// The servers and the calendar of a `YearsSimulation`.
///
/// There are a central server and its later successor, a shop with two servers and a shop with
/// one. A night is a jump of all wall clocks; the monotonic clock advances only while they work.
final class ShopChain {
    static let shops = ["s1", "s2"]
    private static let firstMorning: UInt64 = 1_700_000_000_000
    private static let day: UInt64 = 86_400_000
    private static let beatMilliseconds = Int(ClockJumpDetector.millisecondsMax) * 9 / 10

    let cluster: Cluster
    let firstCentre: SimulatedNode
    let secondCentre: SimulatedNode
    /// The server that goes offline for a long time.
    let absentServer: SimulatedNode
    /// The one server whose clock is wrong, and by how many milliseconds it is ahead.
    var wrongClock: (node: SimulatedNode, offset: Int64)?
    /// The true time at which the present day began.
    private(set) var morning = firstMorning
    private var morningInstant = Instant(nanoseconds: 0)

    init(seed: UInt64, lineageLengthMax: Int) {
        let cluster = Cluster(seed: seed)
        func add(_ name: String, site: String) -> SimulatedNode {
            let identity = cluster.trust.identity(
                name, site: site, isCentral: site == "centre",
                seeds: site == "centre" ? [] : ["h0:7374", "h1:7374"])
            let node = cluster.fleet.add(name, identity, wall: Int64(Self.firstMorning))
            node.lineageLengthMax = lineageLengthMax
            return node
        }
        firstCentre = add("centre-1", site: "centre")
        secondCentre = add("centre-2", site: "centre")
        _ = add("s1-1", site: "s1")
        absentServer = add("s1-2", site: "s1")
        _ = add("s2-1", site: "s2")
        self.cluster = cluster
    }

    /// The servers that run and are not revoked.
    var running: [SimulatedNode] { cluster.fleet.members.filter(\.isUp) }
    var centres: [SimulatedNode] { running.filter { $0.site == "centre" } }
    /// The central server that operators and the feed's consumer use.
    var centre: SimulatedNode { cluster.fleet.isRevoked(firstCentre) ? secondCentre : firstCentre }
    /// The running servers that the network connects with the centre.
    var connected: [SimulatedNode] { running.filter { cluster.network.connects($0, centre) } }
    /// The true time in milliseconds since 1970.
    var trueTime: UInt64 {
        morning + UInt64(cluster.scheduler.now.since(morningInstant).nanoseconds / 1_000_000)
    }

    func readers(of scope: Scope) -> [Int] {
        cluster.fleet.nodes.filter { $0.identity.certificate.allows(.read, scope) }.map(\.index)
    }

    func store(of node: SimulatedNode) throws -> Store {
        guard let store = node.store else {
            throw RunFailure(reason: "\(node.name) is down")
        }
        return store
    }

    /// Writes, and fails the run unless the server acknowledges.
    func write(_ request: WriteRequest, at node: SimulatedNode) throws {
        let store = try store(of: node)
        if case .failure(let error)? = waitForStore({ store.writer.write(request, done: $0) }) {
            throw RunFailure(
                reason: "\(node.name) refuses a write to \(request.scope): \(error)")
        }
        cluster.servers.settle(store, at: node)
    }

    /// Shuts a server and its machine down cleanly.
    ///
    /// A real server does its housekeeping every second. Here it is done once, at the end.
    func switchOff(_ node: SimulatedNode) throws {
        try node.server?.storage.maintain(isIdle: true)
        cluster.servers.stop(node)
        node.machine.lose()
    }

    func reboot(_ node: SimulatedNode, whileOff: () -> Void = {}) throws {
        try switchOff(node)
        whileOff()
        cluster.servers.start(node)
    }

    // MARK: Time

    /// - Parameter wereSuspended: Whether the servers notice the night as a jump of their clocks.
    func beginDay(_ number: Int, wereSuspended: Bool) {
        let evening = trueTime
        (morning, morningInstant) = (
            Self.firstMorning + UInt64(number) * Self.day, cluster.scheduler.now
        )
        cluster.log.resetSteps()
        for node in cluster.fleet.nodes where !wereSuspended && morning > evening {
            guard let store = node.store else { continue }
            let start = node.clock.wall
            for elapsed in stride(from: 0, to: morning - evening, by: Self.beatMilliseconds) {
                store.heartbeat(at: start + elapsed)
            }
        }
        setClocks()
    }

    /// Sets every clock to the true time, except the wrong one.
    func setClocks() {
        for node in cluster.fleet.nodes {
            let offset = wrongClock.flatMap { $0.node === node ? $0.offset : nil } ?? 0
            node.clock.set(to: UInt64(Int64(trueTime) + offset))
        }
        for node in cluster.fleet.nodes { cluster.servers.tick(node) }
    }

    func run(for duration: Duration) throws {
        cluster.scheduler.run(
            until: cluster.scheduler.now.advanced(by: duration), while: cluster.log.mayContinue)
        if let failure = cluster.log.failure { throw RunFailure(reason: failure) }
    }

    /// Runs until every connected server has a path of links to the centre.
    func runUntilLinked() throws {
        let end = cluster.scheduler.now.advanced(by: .seconds(900))
        repeat {
            guard cluster.scheduler.now < end else {
                throw RunFailure(reason: "the links stay down")
            }
            try run(for: .milliseconds(400))
        } while !isLinked
    }

    private var isLinked: Bool {
        var (reached, next) = (Set([centre.index]), [centre])
        while let node = next.popLast() {
            next += cluster.network.mutualPeers(of: node).filter {
                reached.insert($0.index).inserted
            }
        }
        return connected.allSatisfy { reached.contains($0.index) }
    }

    /// Whether the connected servers have equal digests of every scope that they may hold.
    func digestsAgree() throws -> Bool {
        let nodes = connected
        let roots = try nodes.map { node in
            try store(of: node).reader.readDigests { index in
                Dictionary(
                    uniqueKeysWithValues: try index.scopes().map {
                        ($0, try index.trie(of: $0).root)
                    })
            }
        }
        return Set(roots.flatMap(\.keys)).allSatisfy { scope in
            let held = zip(nodes, roots).filter { $0.0.identity.certificate.allows(.read, scope) }
            return Set(held.map { $0.1[scope] }).count == 1
        }
    }
}
