// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import MeshCore
internal import MeshEngine
internal import MeshMembership
internal import MeshReplication
internal import MeshRules
internal import MeshRuntime
internal import MeshSQLite
internal import MeshStore

/// A centre and its cinemas, with two servers each, which live through one day after another.
final class CinemaChain {
    /// The rate that the option `seats` scales down.
    private static let fullSeats: Int = 10_000
    /// Shows open this far ahead, so that a cinema has seats to sell while it is offline.
    private static let daysAhead: Int = 35
    private static let offlineDays: Range<Int> = 100..<130

    let shops: ShopChain
    let cinemas: [[SimulatedNode]]
    let usage: any UsageMeter
    private let days: Int
    private let workload: CinemaWorkload
    /// Each server has its own, by index, so that `kill` frees no other server's memory.
    private var workers: [Int: RetentionWorkers] = [:]
    private var showCount: Int = 0
    private var week: Int = 0

    var cluster: Cluster { shops.cluster }
    private var tills: [SimulatedNode] { cinemas.flatMap { $0 } }
    /// The show that is on sale, if the number is positive.
    private var today: Int { showCount - (Self.daysAhead * days + 364) / 365 }

    init(_ options: AgeingBenchmark.Options, seed: UInt64, usage: any UsageMeter) {
        // A lineage is summarised when the next one is full, which must happen within the retention
        // period. Shorter lineages than that would only multiply the summaries.
        let lineageLength: Int = min(RuleLimits.lineageLengthMax, max(2, options.reboots / 2))
        let shops = ShopChain(seed: seed, lineageLengthMax: lineageLength)
        let cluster: Cluster = shops.cluster
        cinemas = (1...options.cinemas).map { (number: Int) -> [SimulatedNode] in
            ["a", "b"].map { (letter: String) -> SimulatedNode in
                let name = "cinema\(number)-\(letter)"
                let identity = cluster.trust.identity(
                    name, site: "cinema\(number)", isCentral: false, seeds: ["h0:7374"])
                return cluster.fleet.add(name, identity, wall: Int64(shops.trueTime))
            }
        }
        for node in cluster.fleet.nodes {
            node.lineageLengthMax = lineageLength
            // The quotas for superseded records must fill as soon as they would at the full rate.
            node.limits.undoDivisor = max(1, Self.fullSeats / options.seats)
        }
        self.shops = shops
        self.usage = usage
        days = options.days
        workload = CinemaWorkload(
            trust: cluster.trust, seatCount: options.seats,
            shiftCount: options.reboots / options.days)
    }

    /// The second central server joins too, but later runs only when its fill is measured.
    func setUp() throws {
        for node in [shops.centre, shops.secondCentre] + tills { cluster.servers.start(node) }
        try shops.write(try workload.namespaces(at: shops.trueTime), at: shops.centre)
        try converge()
        try run(for: .seconds(10))
        try shops.switchOff(shops.secondCentre)
    }

    /// Reboots the cinemas' servers on each simulated day, and the centre twelve times.
    ///
    /// - Parameter evening: Is called after each day's work.
    func live(year: Int, evening: (_ dayOfYear: Int) throws -> Void) throws {
        for index in 0..<days {
            let dayOfYear: Int = (index + 1) * 365 / days
            let day: Int = (year - 1) * 365 + dayOfYear
            let isMonthOver: Bool = (days - index) % max(1, days / 12) == 0
            let stopped: [SimulatedNode] = (isMonthOver ? [shops.centre] : []) + tills
            do {
                for node in stopped { try shops.switchOff(node) }
                for node in stopped where isMonthOver { try trimIdempotencyKeys(of: node) }
                shops.beginDay(day, wereSuspended: false)
                cluster.network.conditions.partitionedSites =
                    Self.offlineDays.contains(dayOfYear) ? [cinemas[0][0].site] : []
                cluster.network.deliverHeldSegments()
                showCount += 1
                if today > 0 { try workShiftsWithoutLinks() }
                for node in stopped { cluster.servers.start(node) }
                try work(on: day)
                try evening(dayOfYear)
            } catch { throw RunFailure(reason: "day \(day): \(error)") }
        }
    }

    /// Applies the limit of idempotency keys, scaled like the seats, to a stopped server's files.
    private func trimIdempotencyKeys(of node: SimulatedNode) throws {
        let limit: Int = StoreLimits.idempotencyKeys / node.limits.undoDivisor
        let sql: String = """
            DELETE FROM idempotency
            WHERE number BETWEEN 1 AND (SELECT max(number) FROM idempotency) - \(limit)
            OR number BETWEEN (SELECT min(number) FROM idempotency) + \(limit) AND -1
            """
        let path: String = node.disk.path + "mesh.sqlite"
        var handle: OpaquePointer?
        defer { sqlite3_close_v2(handle) }
        guard sqlite3_open_v2(path, &handle, SQLITE_OPEN_READWRITE, nil) == SQLITE_OK,
            sqlite3_exec(handle, sql, nil, nil, nil) == SQLITE_OK
        else { throw RunFailure(reason: "\(node.name): SQLite error \(sqlite3_errcode(handle))") }
    }

    /// Stands for the reboots between two simulated days. Without links they cost little CPU time.
    private func workShiftsWithoutLinks() throws {
        for shift in 1..<workload.shiftCount {
            for cinema in cinemas {
                for (server, node) in cinema.enumerated() {
                    cluster.servers.start(node)
                    let requests: [WriteRequest] = try workload.custom(
                        for: today, server: server, shift: shift, at: node.site)
                    for request in requests { try shops.write(request, at: node) }
                    try shops.switchOff(node)
                }
            }
        }
    }

    private func work(on day: Int) throws {
        var requests: [WriteRequest] = [try workload.prices(on: day)]
        while week < day / 7 {
            week += 1
            requests.append(try workload.release(week, at: shops.trueTime))
        }
        for cinema in cinemas { requests.append(try workload.open(showCount, at: cinema[0].site)) }
        for request in requests { try shops.write(request, at: shops.centre) }
        try converge()
        if today > 0 { try sell(today) }
        try expireHolds()
        try converge()
        try awaitProofs()
        for node in shops.running { try purge(at: node) }
        try shops.centre.server?.storage.maintain(isIdle: true)
        try converge()
    }

    /// Retention needs rounds of anti-entropy with equal digests, of which a real day has many.
    private func awaitProofs() throws {
        let centre: SimulatedNode = shops.centre
        let nodes = Set(shops.connected.map(\.id))
        for _ in 0..<10 {
            let conditions = centre.engine?.purgeConditions(now: cluster.scheduler.now)
            if nodes.isSubset(of: conditions?.syncedOrDeparted ?? []) { return }
            cluster.servers.post(.syncNow, to: centre)
            try run(for: .milliseconds(400))
        }
    }

    private func sell(_ show: Int) throws {
        var pending: Int = 0
        for cinema in cinemas {
            for (server, node) in cinema.enumerated() {
                let requests: [WriteRequest] = try workload.custom(
                    for: show, server: server, shift: 0, at: node.site)
                for request in requests {
                    pending += 1
                    cluster.servers.write(request, at: node) { [log = cluster.log] response in
                        pending -= 1
                        if case .failure(let error) = response {
                            log.fail("\(node.name) refuses a write on show \(show): \(error)")
                        }
                    }
                }
            }
        }
        try wait(for: "the sales") { pending == 0 }
    }

    /// Starts the holds' timers, and deletes the holds once their time has passed.
    private func expireHolds() throws {
        let scheduler: Scheduler = cluster.scheduler
        let nodes: [SimulatedNode] = tills
        var expirers: [Expirer] = try nodes.map { (node: SimulatedNode) throws -> Expirer in
            Expirer(try shops.store(of: node).writer) { [clock = scheduler.clock] in clock.now }
        }
        for pause in [Duration.zero, Duration.milliseconds(1200)] {
            try run(for: pause)
            for (index, node) in nodes.enumerated() {
                guard let store = node.store, let engine = node.engine else { continue }
                let turns = ExpiryTurns(
                    of: store.reader, members: engine.membership.byNode,
                    syncStates: engine.syncStates, uptime: .seconds(3600), now: scheduler.now)
                while try expirers[index].step(turns, write: { Self.write($0, to: store) }) {}
                try expirers[index].saveProgress(isStopping: true)
                cluster.servers.settle(store, at: node)
            }
        }
    }

    private static func write(_ tombstone: WriteRequest, to store: Store) -> StoreError? {
        let response: Servers.Response? = waitForStore { store.writer.write(tombstone, done: $0) }
        store.writer.waitUntilIdle()
        if case .failure(let error)? = response { return error }
        return nil
    }

    /// Runs the retention that is due.
    func purge(at node: SimulatedNode) throws {
        var worker: RetentionWorkers = workers[node.index] ?? RetentionWorkers()
        try worker.run(at: node, of: cluster.servers, now: cluster.scheduler.now) {}
        workers[node.index] = worker
    }

    /// Ends a process without touching its disk, and releases all that refers to it.
    func kill(_ node: SimulatedNode) {
        cluster.servers.kill(node)
        workers[node.index] = nil
    }

    // MARK: Time

    func run(for duration: Duration) throws {
        cluster.log.resetSteps()
        try shops.run(for: duration)
    }

    /// Runs until every cinema can sell, and the connected servers have the same records.
    ///
    /// - Returns: The microseconds of CPU that all servers took meanwhile.
    @discardableResult
    func converge() throws -> Int {
        try wait(for: "equal digests") { try cinemas.allSatisfy(canSell) && shops.digestsAgree() }
    }

    private func canSell(_ cinema: [SimulatedNode]) -> Bool {
        cinema.allSatisfy { (node: SimulatedNode) -> Bool in
            guard let rights = node.store?.reader.rights.directory else { return false }
            return !rights.areRightsSuspended && !rights.mayLackDecrements
                && rights.members.contains { $0.node != node.id && $0.state == .alive }
        }
    }

    @discardableResult
    private func wait(for goal: String, until isReached: () throws -> Bool) throws -> Int {
        var elapsed: Duration = .zero
        var cpu: Int = 0
        while try !isReached() {
            guard elapsed < .seconds(900) else {
                let difference: String = try Digests.difference(among: shops.connected) ?? ""
                throw RunFailure(reason: "waited in vain for \(goal): \(difference.prefix(1500))")
            }
            let step: Duration = max(.milliseconds(200), elapsed / 4)
            let before: Int = usage.cpuMicroseconds
            try run(for: step)
            cpu += usage.cpuMicroseconds - before
            elapsed += step
            // Digests differ until each server has applied the new purge lists. The centre goes
            // last, because a round without proofs would postpone its listing by a day.
            for node in elapsed < .seconds(30) ? tills : shops.running { try purge(at: node) }
        }
        return cpu
    }
}
