// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshOracle
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// The clients of a `YearsSimulation`, which report their writes and reads to the oracle.
///
/// The load is the same on every day, so a server's disk use should level off.
final class ShopClients {
    /// A log for each shop.
    static let orders = "orders"
    /// A register that every server writes.
    static let customers = Scope(namespace: "customers", audience: .all)
    /// A register without a retention, which is dropped one day.
    static let offers = Scope(namespace: "offers", audience: .all)
    /// A register that keeps everything but its expired keys.
    static let holds: Scope = Scope(namespace: "holds", audience: .all)

    /// The customers that exist at one time, besides those that never change.
    private static let customerCount = 30
    private static let valueByteCount = 200
    private static let requestsPerDay = 2

    var oracle: RetentionOracle
    var writesOffers = true
    private(set) var counts: [YearsSimulation.Count: Int] = [:]
    private let chain: ShopChain
    private let options: YearsSimulation.Options
    private var random: SeededGenerator
    private var orderCounts: [String: Int] = [:]
    private var present: [String] = []
    private var deleted: [String] = []
    private var openHolds: [String] = []

    init(_ chain: ShopChain, _ options: YearsSimulation.Options, seed: UInt64) {
        (self.chain, self.options, random) = (chain, options, SeededGenerator(seed: seed))
        // Allow for two rounds of purge lists, at most a week apart, plus a day each for restarts.
        let slack = 2 * min(7, options.retentionDays / 8 + 1) + 2
        oracle = RetentionOracle(period: options.retentionDays, slack: slack)
    }

    static func orders(of site: String) -> Scope {
        Scope(namespace: orders, audience: .site(site))
    }

    /// Whether `RetentionOracle` knows a scope's records.
    static func isAudited(_ scope: Scope) -> Bool {
        !scope.isBuiltIn && scope.namespace != ShopCounters.namespace
    }

    static func values(of state: KeyState?) -> [RetentionOracle.WriteID] {
        (state?.versions ?? []).filter { $0.record.kind == .put }.map {
            ClientModel.writeID($0.record.body)
        }
    }

    // MARK: Writing

    /// Writes the initial data: three customers that never change, an offer and other customers.
    func writeInitialData(at node: SimulatedNode) throws {
        try write(
            .value, (0..<3).map { "founder/\(node.name)/\($0)" }, in: Self.customers, at: node)
        try write(.value, ["offer/\(node.name)"], in: Self.offers, at: node)
        while present.count < Self.customerCount { try addCustomer(at: node) }
    }

    /// Takes a day's orders of a shop. Order numbers start again after three retention periods.
    func takeOrders(at node: SimulatedNode) throws {
        let scope = Self.orders(of: node.site)
        let cycle = 3 * options.retentionDays * options.ordersPerDay
        let first = orderCounts[node.site] ?? 0
        orderCounts[node.site] = first + options.ordersPerDay
        let keys = try (first..<first + options.ordersPerDay).map { number in
            let key = "order/\(number % cycle)"
            guard number >= cycle else { return key }
            guard try read(key, in: scope, at: node).isEmpty else { return "order/\(number)" }
            counts[.expiredKeysRewritten, default: 0] += 1
            return key
        }
        let size = (keys.count + Self.requestsPerDay - 1) / Self.requestsPerDay
        for start in stride(from: 0, to: keys.count, by: size) {
            try write(.entry, Array(keys[start...].prefix(size)), in: scope, at: node)
        }
        counts[.orders, default: 0] += keys.count
    }

    /// Deletes one customer and adds one. Sometimes changes a third, or an offer.
    func updateCustomers(at node: SimulatedNode) throws {
        if !present.isEmpty {
            let key = present.remove(at: draw(present.count))
            if try !read(key, in: Self.customers, at: node).isEmpty {
                try write(.deletion, [key], in: Self.customers, at: node)
                deleted.append(key)
                counts[.deletions, default: 0] += 1
            }
        }
        if present.count < Self.customerCount { try addCustomer(at: node) }
        if draw(3) == 0 {
            try write(.value, [present[draw(present.count)]], in: Self.customers, at: node)
        }
        if draw(30) == 0 { try updateOffer(at: node) }
    }

    /// Takes a hold, and writes the expiry of the earlier ones, as a server's timer would.
    func renewHolds(at node: SimulatedNode) throws {
        let due: [String] = try openHolds.filter { try !read($0, in: Self.holds, at: node).isEmpty }
        if !due.isEmpty { try write(.deletion, due, in: Self.holds, at: node) }
        counts[.holdsExpired, default: 0] += due.count
        let key: String = "hold/\(oracle.today)"
        try write(.value, [key], in: Self.holds, at: node)
        openHolds = openHolds.filter { !due.contains($0) } + [key]
    }

    func updateOffer(at node: SimulatedNode) throws {
        if writesOffers { try write(.value, ["offer/\(draw(10))"], in: Self.offers, at: node) }
    }

    /// Learns from a converged server which customers exist. A write may have outlived a deletion.
    func adoptCustomers(of view: RetentionOracle.View) {
        present = view.keys.map(\.key).filter { $0.hasPrefix("customer/") }.sorted()
    }

    private func addCustomer(at node: SimulatedNode) throws {
        var key = "customer/\(random.next() >> 16)"
        if !deleted.isEmpty, draw(4) == 0 {
            key = deleted.remove(at: draw(deleted.count))
            counts[.deletedKeysRewritten, default: 0] += 1
        }
        try write(.value, [key], in: Self.customers, at: node)
        present.append(key)
    }

    private func write(
        _ kind: RetentionOracle.Kind, _ keys: [String], in scope: Scope, at node: SimulatedNode
    ) throws {
        let readers = chain.readers(of: scope)
        let writes: [Write] = try keys.map { key in
            let saw = kind == .entry ? [] : try read(key, in: scope, at: node)
            let id = oracle.write(
                kind, to: Oracle.Cell(scope: scope.description, key: key), saw: saw,
                at: node.index, readers: readers)
            if kind == .deletion {
                var deletion = Write(.delete, try RecordKey(key), body: [])
                deletion.isExpiry = scope == Self.holds
                return deletion
            }
            let digits = Array(String(id).utf8)
            let zeros = [UInt8](repeating: 0x30, count: Self.valueByteCount - 1 - digits.count)
            return Write(.put, try RecordKey(key), body: Array("w".utf8) + zeros + digits)
        }
        try chain.write(WriteRequest(scope: scope, writes: writes), at: node)
    }

    private func draw(_ bound: Int) -> Int { Int(random.next() % UInt64(bound)) }

    // MARK: Reading

    private func read(_ key: String, in scope: Scope, at node: SimulatedNode) throws -> [Int] {
        let values = Self.values(
            of: try chain.store(of: node).reader.get(RecordKey(key), in: scope))
        let cell = Oracle.Cell(scope: scope.description, key: key)
        try Self.attribute(to: node.name) { try oracle.check(cell, shows: values, at: node.index) }
        return values
    }

    /// Looks for the orders that have not been seen at the centre yet.
    func noteArrivals() throws {
        let stores = chain.centres.compactMap(\.store)
        try oracle.noteArrivals { cell in
            guard let scope = Scope(cell.scope) else { return [] }
            return try stores.flatMap {
                Self.values(of: try $0.reader.get(RecordKey(cell.key), in: scope))
            }
        }
    }

    /// Lists every value that a server shows, also beside a concurrent tombstone.
    func view(at node: SimulatedNode) throws -> RetentionOracle.View {
        let store = try chain.store(of: node)
        var view: RetentionOracle.View = [:]
        for scope in try store.reader.scopes() where Self.isAudited(scope) {
            let name = scope.description
            for state in try store.reader.states(scope, after: nil, limit: .max) {
                let values = Self.values(of: state)
                if values.isEmpty { continue }
                view[Oracle.Cell(scope: name, key: state.key.description)] = values
            }
        }
        return view
    }

    /// Has the oracle check everything that a server shows.
    @discardableResult
    func audit(_ node: SimulatedNode, isConverged: Bool) throws -> RetentionOracle.View {
        let view = try view(at: node)
        try Self.attribute(to: node.name) {
            try oracle.check(view, at: node.index, isConverged: isConverged)
        }
        return view
    }

    /// Prefixes an error from `body` with the name of the server or consumer that caused it.
    static func attribute(to source: String, _ body: () throws -> Void) throws {
        do { try body() } catch let failed as RunFailure { throw failed } catch {
            throw RunFailure(reason: "\(source): \(error)")
        }
    }
}
