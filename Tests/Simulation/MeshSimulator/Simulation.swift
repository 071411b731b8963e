// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshOracle
internal import MeshRules
internal import MeshStore

/// Runs one scenario on the production runtime and store, with simulated time, disks and network.
///
/// The seed decides everything that the scenario leaves open, so a run can be replayed exactly.
/// Each round performs the scenario's actions, heals all faults, waits for convergence, and checks
/// the servers against the history of their clients.
package final class Simulation {
    package struct Report: Sendable {
        package let seed: UInt64
        /// The first broken guarantee; nil if there was none.
        package var failure: String?
        /// How often the run has reached each coverage mark.
        package var marks: [CoverageMark: Int] = [:]
        /// The kinds of incident that the centre held at the last audit.
        package var incidents: Set<String> = []
        /// The kinds of forged message that were sent on a link.
        package var lies: Set<Lie> = []
        /// A hash of all engine steps and of what they sent, in order.
        package var trace: UInt64 = 0
        /// A hash of the final database files, which can differ long before a trace does.
        package var diskHash: String = ""
        /// The number of machines, including clones and retired ones.
        package var nodes: Int = 0
        package var steps: Int = 0
        package var acknowledged: Int = 0
        /// How many of those the oracle has exempted from its guarantees, by reason.
        package var exemptions: [Exemption: Int] = [:]
        /// The acknowledged increments of the counters with a floor.
        package var boundedIncrements: Int = 0
        /// How many of those were lost, or sold by a server that could not know of an earlier sale.
        package var exemptBoundedIncrements: Int = 0
        /// The acknowledged increments of the busy counters, which test retries.
        package var increments: Int = 0
        /// How many of those were not checked because of a fault at their site.
        package var exemptIncrements: Int = 0
        /// The responses, 200 or 202, to requests and polls for more than the local disk.
        package var confirmations: Int = 0
        /// How many of those were verified at every server that they name.
        package var checkedConfirmations: Int = 0
        /// Whether a trim of superseded records has relaxed the checks of retries and revocations.
        package var hasTrimmed: Bool = false
        /// The time from the last heal to convergence, in anti-entropy rounds.
        package var rounds: Double = 0
        /// The files of all disks, if the run failed.
        package var disks: [String: [UInt8]] = [:]
    }

    package var isVerbose: Bool = false

    private let scenario: Scenario
    private let cluster: Cluster
    private let history: History
    private let delayer: RequestDelayer
    private let confirmations: ConfirmationAudit
    private let levels: AckClients
    private let meshOperator: MeshOperator
    private let adversary: Adversary
    private let actions: ActionRunner
    private let convergence: Convergence
    private let audit: FinalAudit
    private var report: Report

    /// Assembles the components. Nothing happens before `run`.
    package init(_ scenario: Scenario, seed: UInt64) {
        (self.scenario, report, cluster) = (scenario, Report(seed: seed), Cluster(seed: seed))
        let (scheduler, log, trust) = (cluster.scheduler, cluster.log, cluster.trust)
        let (fleet, network, servers) = (cluster.fleet, cluster.network, cluster.servers)
        history = History(stock: StockAudit(log: log, fleet: fleet))
        let model = ClientModel(history: history)
        let acks = AckChecker(log: log, history: history)
        confirmations = ConfirmationAudit(
            log: log, fleet: fleet, history: history, model: model)
        levels = AckClients(seed: seed, cluster: cluster, history: history, audit: confirmations)
        delayer = RequestDelayer(scheduler: scheduler, log: log)
        let clients = Clients(
            scheduler: scheduler, log: log, fleet: fleet, network: network, servers: servers,
            history: history, model: model, acks: acks, levels: levels, delayer: delayer)
        let counters = CounterClients(
            scheduler: scheduler, log: log, fleet: fleet, servers: servers, history: history,
            levels: levels, delayer: delayer)
        let workload = Workload(
            scheduler: scheduler, fleet: fleet, clients: clients, levels: levels,
            counters: counters,
            ttlClients: TTLClients(scheduler: scheduler, log: log, fleet: fleet, servers: servers),
            receipts: ReceiptClients(log: log, servers: servers))
        let consumers = FeedConsumers(
            seed: seed, log: log, servers: servers, history: history, model: model)
        let machines = MachineFaults(
            scheduler: scheduler, log: log, trust: trust, fleet: fleet, network: network,
            servers: servers, history: history)
        meshOperator = MeshOperator(
            scheduler: scheduler, log: log, trust: trust, fleet: fleet, servers: servers,
            history: history, model: model)
        adversary = Adversary(
            scheduler: scheduler, log: log, fleet: fleet, network: network, history: history)
        actions = ActionRunner(
            scheduler: scheduler, log: log, fleet: fleet, network: network, servers: servers,
            history: history,
            workload: workload,
            oneShotWriters: OneShotWriters(trust: trust, servers: servers, history: history),
            meshOperator: meshOperator,
            trustOperator: TrustOperator(
                scheduler: scheduler, log: log, trust: trust, fleet: fleet, servers: servers,
                history: history),
            processes: ProcessFaults(
                scheduler: scheduler, log: log, fleet: fleet, servers: servers),
            machines: machines,
            disks: DiskFaults(scheduler: scheduler, log: log, servers: servers, history: history),
            adversary: adversary, courier: Courier(scheduler: scheduler, log: log, servers: servers)
        )
        convergence = Convergence(
            scheduler: scheduler, log: log, fleet: fleet, servers: servers,
            meshOperator: meshOperator)
        audit = FinalAudit(
            fleet: fleet, history: history, model: model, workload: workload, consumers: consumers)
        observeServers(acks: acks, consumers: consumers, machines: machines)
    }

    private func observeServers(
        acks: AckChecker, consumers: FeedConsumers, machines: MachineFaults
    ) {
        cluster.servers.observer = {
            [history, confirmations, unowned consumers, unowned machines] event, node in
            switch event {
            case .started:
                history.stock.read(node)
                confirmations.checkDeferred(at: node)
                consumers.disconnect(from: node)
            case .consumersReconnect: consumers.connect(to: node)
            case .storeChanged:
                history.stock.read(node)
                history.recordTrims(at: node)
                consumers.feedChanged(at: node)
            case .lostSyncedWrites: history.recordLoss(at: node)
            case .sentAck(let bytes): acks.record(encodedAck: bytes, from: node)
            case .handoffDecided(let decision): machines.finishLeaving(node, with: decision)
            }
        }
    }

    /// Runs all rounds, or until the first failure.
    package func run() -> Report {
        let (log, fleet) = (cluster.log, cluster.fleet)
        log.isVerbose = isVerbose
        defer { cluster.tearDown() }
        do {
            try startMesh()
            for _ in 0..<scenario.rounds where log.failure == nil { try runRound() }
            for mark in scenario.marks where log.marks[mark] == nil {
                throw RunFailure(reason: "the scenario did not reach '\(mark.rawValue)'")
            }
            report.failure = log.failure
        } catch { report.failure = log.failure ?? "\(error)" }
        (report.marks, report.trace, report.steps) = (log.marks, log.traceHash, log.steps)
        (report.nodes, report.diskHash) = (fleet.nodes.count, fleet.hashDisks())
        report.lies = adversary.liesSent
        report.acknowledged = history.oracle.acknowledgedCount
        report.exemptions = history.oracle.exemptions
        report.confirmations = confirmations.responseCount
        report.checkedConfirmations = confirmations.checkedCount
        report.hasTrimmed = history.hasTrimmed
        (report.increments, report.exemptIncrements) = audit.workload.counters.increments
        for ledger in history.stock.ledgers.values {
            report.boundedIncrements += ledger.acknowledgedCount
            report.exemptBoundedIncrements += ledger.exemptCount
        }
        for node in fleet.nodes where report.failure != nil {
            for (name, bytes) in node.disk.contents { report.disks["\(node.name)-\(name)"] = bytes }
        }
        return report
    }

    private func startMesh() throws {
        let scheduler: Scheduler = cluster.scheduler
        cluster.fleet.limits = scenario.limits.limits(seed: report.seed)
        cluster.log.debug("\(cluster.fleet.limits)")
        var sites: [(name: String, size: Int)] = [("centre", scheduler.draw(in: scenario.centres))]
        for number in 1...scheduler.draw(in: scenario.sites) {
            sites.append(("s\(number)", scheduler.draw(in: scenario.servers)))
        }
        for (site, size) in sites {
            let isCentral: Bool = site == "centre"
            for number in 1...size {
                let name: String = isCentral && number == 1 ? site : "\(site)-\(number)"
                let identity = cluster.trust.identity(
                    name, site: site, isCentral: isCentral, seeds: isCentral ? [] : ["h0:7374"])
                _ = cluster.fleet.add(name, identity, wall: 1_700_000_000_000)
            }
        }
        for node in cluster.fleet.nodes { cluster.servers.start(node) }
        try meshOperator.createNamespaces()
    }

    private func runRound() throws {
        let scheduler: Scheduler = cluster.scheduler
        for step in scenario.steps {
            scheduler.schedule(after: step.at) { [actions] in actions.perform(step.action) }
        }
        let end: Instant = scheduler.now.advanced(by: scenario.end)
        delayer.deadline = end
        levels.deadline = end
        scheduler.run(until: end, while: cluster.log.mayContinue)
        actions.healEverything()
        guard let duration = try convergence.wait() else { return }
        report.rounds = duration.seconds / Convergence.round.seconds
        report.incidents = Set(
            try IncidentAudit.published(at: cluster.fleet.centre).map(\.kind.rawValue))
        try audit.run()
        // A poll may have to wait for a hole to close.
        try HoleAudit(scheduler: scheduler, log: cluster.log, fleet: cluster.fleet).wait()
        try levels.resolveAll()
    }
}
