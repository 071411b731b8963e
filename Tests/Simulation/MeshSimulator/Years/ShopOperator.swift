// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshOracle
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Carries out the events of a `FaultCalendar`, and tells the oracle about them.
struct ShopOperator {
    private typealias Image = (disk: SimulatedDisk.Image, known: RetentionOracle.Image)

    private static let year: Int64 = 365 * 86_400_000
    private static let customerPolicy = NamespacePolicy(
        audience: .all, writers: .any, merge: .register)

    private let chain: ShopChain
    private let clients: ShopClients
    private let counters: ShopCounters
    private let retentionDays: Int
    private var random: SeededGenerator
    /// By the number of the restore, and by server.
    private var images: [Int: [Int: Image]] = [:]
    private var cluster: Cluster { chain.cluster }

    init(
        _ chain: ShopChain, _ clients: ShopClients, counters: ShopCounters, retentionDays: Int,
        seed: UInt64
    ) {
        self.counters = counters
        (self.chain, self.clients, self.retentionDays) = (chain, clients, retentionDays)
        random = SeededGenerator(seed: seed)
    }

    func createNamespaces() throws {
        let period = RetentionPeriod(seconds: UInt32(retentionDays) * 86_400)
        let retention = period.map(Retention.period) ?? .forever
        let orders = NamespacePolicy(audience: .site, writers: .site, merge: .log)
        try define(ShopClients.orders, orders, retention: retention)
        try define(ShopClients.customers.namespace, Self.customerPolicy, retention: retention)
        try define(ShopClients.offers.namespace, Self.customerPolicy, retention: .forever)
        try define(
            ShopClients.holds.namespace, Self.customerPolicy,
            retention: period.map(Retention.expiredKeys) ?? .forever)
        let seats = NamespacePolicy(audience: .site, writers: .any, merge: .counter)
        try define(ShopCounters.namespace, seats, retention: retention)
    }

    /// The connected servers must have converged, unless the event fixes a clock.
    mutating func perform(_ event: FaultCalendar.Event) throws {
        switch event {
        case .depart:
            try writeUnplugged(at: chain.absentServer, isRestored: false) {
                try chain.switchOff(chain.absentServer)
            }
        case .comeBack: cluster.servers.start(chain.absentServer)
        case .cutWAN: cluster.network.conditions.partitionedSites = [pick(ShopChain.shops)]
        case .healWAN:
            cluster.network.conditions.partitionedSites = []
            cluster.network.deliverHeldSegments()
        case .takeImages(let number):
            for node in cluster.fleet.members {
                images[number, default: [:]][node.index] = (
                    node.disk.image, clients.oracle.image(of: node.index)
                )
            }
        case .restoreImage(let number, let atCentre):
            let node = pickServer(atCentre: atCentre)
            if let image = images.removeValue(forKey: number)?[node.index] {
                try restore(image, at: node)
            }
        case .breakClock(let atCentre, let isAhead):
            let offset = Self.year * pick(isAhead ? [20, 100] : [-1, -50])
            chain.wrongClock = (pickServer(atCentre: atCentre), offset)
            cluster.log.debug(
                "the clock of \(chain.wrongClock?.node.name ?? "") is off by \(offset) ms")
            chain.setClocks()
        case .fixClock:
            chain.wrongClock = nil
            chain.setClocks()
        case .dropNamespace: try dropOffers()
        case .eraseOrder: try erase("order/", in: ShopClients.orders(of: pick(ShopChain.shops)))
        case .eraseCustomer: try erase("customer/", in: ShopClients.customers)
        case .addCentre:
            cluster.servers.start(chain.secondCentre)
            // A shop may now sync only with the new server, which counts from its own first day.
            counters.postponeRemovals()
        case .revokeCentre: try revokeFirstCentre()
        case .retireCentre: try chain.switchOff(chain.firstCentre)
        }
    }

    private mutating func pick<Element>(_ choices: [Element]) -> Element {
        choices[Int(random.next() % UInt64(choices.count))]
    }

    private mutating func pickServer(atCentre: Bool) -> SimulatedNode {
        pick(chain.running.filter { ($0.site == "centre") == atCentre })
    }

    private func define(_ namespace: String, _ policy: NamespacePolicy, retention: Retention)
        throws
    {
        let document = cluster.trust.policy(
            policy, of: namespace, retention: retention, created: chain.trueTime)
        let write = Write(.put, try NamespacePolicy.key(of: namespace), body: document.encoded)
        try chain.write(
            WriteRequest(scope: NamespacePolicy.scope, writes: [write]), at: chain.centre)
    }

    /// Has a shop's server take writes that no other server sees for now.
    private func writeUnplugged(
        at node: SimulatedNode, isRestored: Bool, then: () throws -> Void = {}
    ) throws {
        cluster.network.unplug(node)
        try clients.takeOrders(at: node)
        for _ in 0..<3 { try clients.updateCustomers(at: node) }
        try clients.updateOffer(at: node)
        try counters.tradeUnplugged(at: node, isRestored: isRestored)
        cluster.network.severLinks(of: node, reason: "unplugged")
        try then()
        cluster.network.plugIn(node)
    }

    private func restore(_ image: Image, at node: SimulatedNode) throws {
        cluster.log.debug("\(node.name) is restored from an image")
        try chain.reboot(node) { node.disk.restore(image.disk) }
        clients.oracle.restore(image.known)
        if node.site == "centre" {
            // The retention period restarts for the records that the centre receives again.
            clients.oracle.postponeDeadlines(days: retentionDays)
            counters.postponeRemovals()
        } else {
            try writeUnplugged(at: node, isRestored: true)
        }
    }

    private func dropOffers() throws {
        let closed = NamespacePolicy(audience: .all, writers: .nobody, merge: .register)
        try define(ShopClients.offers.namespace, closed, retention: .dropped)
        clients.writesOffers = false
        clients.oracle.drop(ShopClients.offers.description)
    }

    private mutating func erase(_ prefix: String, in scope: Scope) throws {
        let centre = chain.centre
        let states = try chain.store(of: centre)
            .reader.list(scope, prefix: Array(prefix.utf8), after: nil, limit: .max)
        guard !states.isEmpty else { throw RunFailure(reason: "\(scope) is empty") }
        let state = pick(states)
        cluster.log.debug("\(state.key) of \(scope) is erased")
        let misdated = try chain.store(of: centre).writer.purges.futureDatedDots(in: scope)
        let erasure = try cluster.trust.erasure(
            of: state.key, in: scope, before: chain.trueTime,
            context: Context(state.stored.flatMap { $0.record.context.dots + [$0.dot] } + misdated))
        let write = Write(
            .put, erasure.key, contentType: Erasure.contentType, body: erasure.encoded)
        try chain.write(WriteRequest(scope: Erasure.scope(for: scope), writes: [write]), at: centre)
        clients.oracle.erase(
            ClientModel.cell(scope, state.key), at: centre.index, readers: chain.readers(of: scope))
    }

    /// In half of the runs the revocation is backdated, which invalidates the latest purges.
    private mutating func revokeFirstCentre() throws {
        let (victim, witness) = (chain.firstCentre, chain.secondCentre)
        let days = min(retentionDays / 3, 10)
        let since = pick([nil, chain.morning - UInt64(days) * 86_400_000])
        let cutoffs = try chain.store(of: witness).writer.revocations.planCutoffs(
            of: victim.id, before: since
        ).map(\.cutoff)
            .filter { $0.through > 0 }
        for revocation in cluster.trust.revocations(
            of: victim.identity.certificate, cutoffs: cutoffs, cutoffsMax: 1000)
        {
            cluster.fleet.record(revocation)
            cluster.servers.importRevocation(revocation, at: witness)
        }
        // The successor counts the retention period from its own first day.
        clients.oracle.postponeDeadlines(days: retentionDays)
        counters.postponeRemovals()
    }
}
