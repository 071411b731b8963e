// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshOracle
internal import MeshRules
internal import MeshSQLite
internal import MeshStore

/// Runs a small chain of shops for years, on the real engine and store, under `RetentionOracle`
/// and `CounterOracle`.
///
/// Every night one server reboots, in turn. `FaultCalendar` has the faults.
package final class YearsSimulation {
    package struct Options: Sendable {
        /// At least 9 retention periods, and at least 120.
        package var days = 3650
        /// The retention period of orders, customers, holds and counters; at least 8.
        package var retentionDays = 90
        /// For each shop.
        package var ordersPerDay = 2
        /// Whether the servers that do not reboot are suspended overnight. All then start a new
        /// writer generation every day.
        package var suspends = false
        /// Faults to leave out. The others stay on their days.
        package var omitted: Set<Fault> = []
        /// Whether to print the faults.
        package var isVerbose = false
        /// The days on which to print what the servers do.
        package var verboseDays: Set<Int> = []
        /// Whether the report has the files of each year.
        package var keepsFiles = false

        package init() {}
    }

    /// The faults and operations of every run.
    package enum Fault: String, CaseIterable, Sendable {
        case outage, absence, revocation, image, clock, drop, erasure
    }

    /// What a run counts, to show that it has reached what it is meant to test.
    package enum Count: String, CaseIterable, Sendable {
        case orders, deletions, audits
        case expiredKeysRewritten = "expired-keys-rewritten"
        case deletedKeysRewritten = "deleted-keys-rewritten"
        case consumerResets = "consumer-resets"
        case tombstonesLeft = "tombstones-left"
        case removalsPostponed = "removals-postponed"
        case holdsExpired = "holds-expired"
        case holdsLeft = "holds-left"
        case seatsSold = "seats-sold"
        case seatsSoldOffline = "seats-sold-offline"
        case oldSeatsRefused = "old-seats-refused"
        case countersRemoved = "counters-removed"
    }

    package struct Report: Sendable {
        /// The first broken guarantee; nil if there was none.
        package var failure: String?
        package var counts: [Count: Int] = [:]
        /// The bytes in each server's files after a checkpoint, at the end of each year.
        package var diskUse: [String: [Int]] = [:]
        /// The files at the end of each year and after a failure, by name.
        package var files: [String: [UInt8]] = [:]
    }

    private static let convergenceMax = Duration.seconds(900)

    private let options: Options
    private let calendar: FaultCalendar
    private let chain: ShopChain
    private let clients: ShopClients
    private let counters: ShopCounters
    private var shopOperator: ShopOperator
    private var workers = RetentionWorkers()
    private var consumer = ArchiveConsumer()
    /// The consumer's monotonic clock.
    private var consumerTime = Duration.zero
    private var random: SeededGenerator
    private var report = Report()

    package static func run(_ options: Options, seed: UInt64) -> Report {
        do { return try YearsSimulation(options, seed: seed).run() } catch {
            return Report(failure: "\(error)")
        }
    }

    private init(_ options: Options, seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        calendar = try FaultCalendar(options, seed: random.next())
        // A short run reaches summaries of writer generations only if each covers few generations.
        let lineageLengthMax = min(RuleLimits.lineageLengthMax, options.days / 20)
        chain = ShopChain(seed: random.next(), lineageLengthMax: lineageLengthMax)
        clients = ShopClients(chain, options, seed: random.next())
        counters = ShopCounters(chain, period: options.retentionDays, seed: ~seed)
        shopOperator = ShopOperator(
            chain, clients, counters: counters, retentionDays: options.retentionDays,
            seed: random.next())
        (self.options, self.random) = (options, random)
    }

    private func run() -> Report {
        defer { chain.cluster.tearDown() }
        do {
            try setUp()
            for day in 1...options.days { try runDay(day) }
            let view = try converge()
            let values = view.filter { $0.key.scope == ShopClients.customers.description }
            report.counts[.tombstonesLeft] =
                try chain.store(of: chain.centre).reader.liveCount(in: ShopClients.customers)
                - values.values.joined().count
            report.counts[.holdsLeft] =
                try chain.store(of: chain.centre).reader.liveCount(in: ShopClients.holds)
        } catch {
            report.failure = "day \(clients.oracle.today): \(error)"
            for node in chain.cluster.fleet.nodes { keepFiles(of: node, as: "failed-\(node.name)") }
        }
        report.counts[.consumerResets] = consumer.resets
        report.counts[.removalsPostponed] = clients.oracle.postponedCount
        report.counts.merge(clients.counts, uniquingKeysWith: +)
        report.counts.merge(counters.counts, uniquingKeysWith: +)
        if report.failure == nil, counters.counts[.countersRemoved, default: 0] == 0 {
            report.failure = "no counter was removed"
        }
        return report
    }

    private func setUp() throws {
        for node in chain.cluster.fleet.nodes where node !== chain.secondCentre {
            chain.cluster.servers.start(node)
        }
        try shopOperator.createNamespaces()
        try converge()
        for node in chain.running where node.site != "centre" {
            try clients.writeInitialData(at: node)
        }
    }

    private func runDay(_ day: Int) throws {
        chain.cluster.log.isVerbose = options.verboseDays.contains(day)
        consumer.isVerbose = chain.cluster.log.isVerbose
        clients.oracle.today = day
        counters.beginDay(day)
        chain.beginDay(day, wereSuspended: options.suspends)
        if let event = calendar.events[day] {
            if options.isVerbose { print("day \(day): \(event)") }
            try perform(event)
        }
        let running = chain.running
        try chain.reboot(running[day % running.count])
        try chain.runUntilLinked()
        try writeDailyLoad()
        try work(for: .milliseconds(200))
        for shop in ShopChain.shops { try counters.restock(shop) }
        try work(for: .milliseconds(200))
        if chain.wrongClock != nil {
            // Expiry may pause, and servers may disagree about what has expired.
            clients.oracle.postponeDeadlines(days: options.retentionDays)
            try auditEach()
        } else if day % (options.retentionDays / 4) == 0 {
            try converge()
        }
        if day % 365 == 0 { try measureDisks(year: day / 365) }
    }

    private func perform(_ event: FaultCalendar.Event) throws {
        if chain.wrongClock == nil { try converge() }
        try shopOperator.perform(event)
        switch event {
        case .breakClock: break
        // Let the links time out now. A simulated day has only about a second of monotonic time.
        case .cutWAN, .depart: try chain.run(for: .seconds(60))
        // An erasure takes effect in the background.
        case .eraseOrder, .eraseCustomer: try converge()
        default: try converge(auditsEachStep: true)
        }
    }

    private func writeDailyLoad() throws {
        let servers = chain.running.filter { $0.site != "centre" }
        for shop in ShopChain.shops {
            try clients.takeOrders(at: pick(servers.filter { $0.site == shop }))
            try counters.trade(at: shop)
        }
        // What the first central server writes may be cut off by its revocation.
        try clients.updateCustomers(at: pick(chain.running.filter { $0 !== chain.firstCentre }))
        try clients.renewHolds(at: servers[clients.oracle.today % servers.count])
    }

    private func pick(_ nodes: [SimulatedNode]) -> SimulatedNode {
        nodes[Int(random.next() % UInt64(nodes.count))]
    }

    /// Advances time, and then runs every server's background work.
    private func work(for duration: Duration) throws {
        try chain.run(for: duration)
        try clients.noteArrivals()
        for node in chain.cluster.fleet.nodes {
            try ShopClients.attribute(to: node.name) {
                try workers.run(
                    at: node, of: chain.cluster.servers, now: chain.cluster.scheduler.now
                ) {
                    // On odd days, the consumer is offline during an erasure.
                    if node === chain.centre, clients.oracle.today % 2 == 0 { try consume() }
                }
            }
        }
        try consume()
    }

    private func consume() throws {
        let centre = chain.centre
        let now = consumerTime + .nanoseconds(chain.cluster.scheduler.now.nanoseconds)
        try ShopClients.attribute(to: "the consumer") {
            try consumer.catchUp(with: centre, chain.store(of: centre), at: now)
        }
    }

    private func auditEach() throws {
        for node in chain.running { try clients.audit(node, isConverged: false) }
    }

    /// Runs until the connected servers' digests agree, and has the oracle check everything.
    ///
    /// - Parameter auditsEachStep: Whether to check for stale records before convergence too.
    /// - Returns: What the centre shows.
    @discardableResult
    private func converge(auditsEachStep: Bool = false) throws -> RetentionOracle.View {
        let start = chain.cluster.scheduler.now
        repeat {
            let elapsed = chain.cluster.scheduler.now.since(start)
            guard elapsed < Self.convergenceMax else {
                let difference = try Digests.difference(among: chain.connected) ?? ""
                throw RunFailure(reason: "digests differ: \(difference.prefix(1500))")
            }
            try chain.run(for: max(.milliseconds(200), elapsed / 4))
            if auditsEachStep { try auditEach() }
            try work(for: .zero)
        } while try !chain.digestsAgree()
        let connected = chain.connected.map(\.index)
        clients.oracle.converge(connected)
        var centreView: RetentionOracle.View = [:]
        for node in chain.running {
            let view = try clients.audit(node, isConverged: connected.contains(node.index))
            if node === chain.centre { centreView = view }
        }
        // A consumer that is ahead of a restored server waits for a while before it resets.
        consumerTime += ScopeFollower.timeoutWhenEmpty
        try consume()
        try ShopClients.attribute(to: "the consumer") {
            try clients.oracle.check(
                archive: consumer.archive, mirror: consumer.mirror, against: centreView)
        }
        try counters.audit()
        clients.adoptCustomers(of: centreView)
        report.counts[.audits, default: 0] += 1
        return centreView
    }

    /// Measures after housekeeping and a clean stop. Of the central servers, the one in use counts.
    private func measureDisks(year: Int) throws {
        for node in chain.cluster.fleet.nodes where node.site != "centre" || node === chain.centre {
            let name = node === chain.centre ? "centre" : node.name
            func measure() {
                let bytes = node.disk.contents.values.reduce(0) { $0 + $1.count }
                report.diskUse[name, default: []].append(bytes)
                keepFiles(of: node, as: "year\(year)-\(name)")
            }
            if node.isUp { try chain.reboot(node, whileOff: measure) } else { measure() }
        }
    }

    private func keepFiles(of node: SimulatedNode, as prefix: String) {
        guard options.keepsFiles else { return }
        for (name, bytes) in node.disk.contents { report.files["\(prefix)-\(name)"] = bytes }
    }
}
