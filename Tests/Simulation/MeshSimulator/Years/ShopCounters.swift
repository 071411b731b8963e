// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshOracle
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// The clients of a `YearsSimulation` that use counters, under `CounterOracle`.
///
/// Seats are sold with a floor, and tried again when they are old. Items of stock have no floor,
/// and are changed again just when they are due for removal.
final class ShopCounters {
    static let namespace: String = "counters"
    /// For how many days a seat is on sale.
    private static let saleDays: Int = 3

    private struct Seat {
        let key: String
        let opened: Int
        var sold: Int?
    }

    private(set) var counts: [YearsSimulation.Count: Int] = [:]
    private var oracle: CounterOracle
    private let chain: ShopChain
    private let period: Int
    private var random: SeededGenerator
    private var seats: [String: [Seat]] = [:]
    /// For each shop, the items of stock by the day of their last change.
    private var items: [String: [Int: [String]]] = [:]
    private var wrongClockDays: Set<Int> = []
    private var requestCount: Int = 0
    private var today: Int { oracle.today }

    init(_ chain: ShopChain, period: Int, seed: UInt64) {
        self.chain = chain
        self.period = period
        oracle = CounterOracle(period: period)
        random = SeededGenerator(seed: seed)
    }

    func beginDay(_ day: Int) { oracle.today = day }

    func postponeRemovals() { oracle.postponeRemovals() }

    /// Opens two seats of a shop, and sells some.
    func trade(at shop: String) throws {
        if chain.wrongClock != nil { wrongClockDays.insert(today) }
        let isAnyAway: Bool =
            !chain.absentServer.isUp || chain.connected.count < chain.running.count
        if isAnyAway || chain.wrongClock != nil { postponeRemovals() }
        let tills: [SimulatedNode] = chain.running.filter { $0.site == shop }
        for number in 0..<2 {
            let key: String = "seat/\(today)/\(number)"
            try add(1, to: key, of: shop, at: pickWriter(for: shop))
            seats[shop, default: []].append(Seat(key: key, opened: today))
        }
        for till in tills {
            try sellSeats(at: till, oneIn: 3)
            try retryOldSeats(at: till)
        }
    }

    /// Changes a shop's stock. Call it while the centre's newest purge lists are on their way.
    func restock(_ shop: String) throws {
        let key: String = "item/\(today)"
        try add(5, to: key, of: shop, at: pickWriter(for: shop))
        try add(-2, to: key, of: shop, at: pickWriter(for: shop))
        items[shop, default: [:]][today, default: []].append(key)
        try add(1, to: "busy", of: shop, at: pickWriter(for: shop))
        try changeItem(of: shop, idleFor: period + draw(3), at: pickWriter(for: shop))
    }

    /// - Parameter isRestored: The server may not know which of the recent seats it has sold.
    func tradeUnplugged(at till: SimulatedNode, isRestored: Bool) throws {
        if !isRestored { try sellSeats(at: till, oneIn: 1) }
        try retryOldSeats(at: till)
        try add(1, to: "busy", of: till.site, at: till)
        for days in 1...min(today, 6 * period) where draw(4) == 0 {
            try changeItem(of: till.site, idleFor: days, at: till)
        }
    }

    private func sellSeats(at till: SimulatedNode, oneIn odds: Int) throws {
        for (index, seat) in (seats[till.site] ?? []).enumerated()
        where today - seat.opened < Self.saleDays && draw(odds) == 0 {
            guard try sell(seat.key, at: till) else { continue }
            seats[till.site]?[index].sold = today
            counts[isConnected(till) ? .seatsSold : .seatsSoldOffline, default: 0] += 1
        }
    }

    /// Tries the sold seats that may be purged, or that a restored disk may show as free. A seat
    /// with a wrong timestamp does not expire at a restored server, so those are left out.
    private func retryOldSeats(at till: SimulatedNode) throws {
        let oldest: Int = isConnected(till) ? today - period - Self.saleDays - 2 : 0
        for seat in seats[till.site] ?? [] {
            guard let sold = seat.sold, (oldest..<max(oldest, today - period)).contains(sold),
                wrongClockDays.isDisjoint(with: seat.opened...sold)
            else { continue }
            _ = try sell(seat.key, at: till)
            counts[.oldSeatsRefused, default: 0] += 1
        }
    }

    private func changeItem(of shop: String, idleFor days: Int, at node: SimulatedNode) throws {
        guard let key = items[shop]?[today - days]?.popLast() else { return }
        try add(7, to: key, of: shop, at: node)
        items[shop, default: [:]][today, default: []].append(key)
    }

    /// What the first central server writes may be cut off by its revocation, so it is not used.
    private func pickWriter(for shop: String) -> SimulatedNode {
        let writers: [SimulatedNode] = chain.running.filter {
            $0.site == shop || $0 === chain.secondCentre
        }
        return writers[draw(writers.count)]
    }

    private func add(_ amount: Int64, to key: String, of shop: String, at node: SimulatedNode)
        throws
    {
        try chain.write(request(.increment(amount), key, of: shop), at: node)
        try record(amount, to: key, of: shop, hasFloor: false, at: node)
    }

    /// Returns whether the till has sold the seat.
    private func sell(_ key: String, at till: SimulatedNode) throws -> Bool {
        let store: Store = try chain.store(of: till)
        let sale: WriteRequest = try request(.increment(-1, hasFloor: true), key, of: till.site)
        let response: Servers.Response? = waitForStore { store.writer.write(sale, done: $0) }
        chain.cluster.servers.settle(store, at: till)
        if case .failure(.refused)? = response { return false }
        guard case .success? = response else {
            throw RunFailure(reason: "\(till.name) fails to sell \(key)")
        }
        try record(-1, to: key, of: till.site, hasFloor: true, at: till)
        return true
    }

    private func request(_ effect: Write.Effect, _ key: String, of shop: String) throws
        -> WriteRequest
    {
        requestCount += 1
        let name: String = "increment \(requestCount)"
        return WriteRequest(
            scope: Self.scope(of: shop), writes: [Write(effect, try RecordKey(key))],
            idempotency: (name, Blake2b.hash(Array(name.utf8))))
    }

    private func record(
        _ amount: Int64, to key: String, of shop: String, hasFloor: Bool, at node: SimulatedNode
    ) throws {
        let counter = CounterOracle.Key(scope: Self.scope(of: shop).description, key: key)
        try ShopClients.attribute(to: node.name) {
            try oracle.increment(
                counter, by: amount, hasFloor: hasFloor, at: node.index,
                isConnected: isConnected(node))
        }
    }

    /// Has the oracle check the connected servers, which must have converged.
    func audit() throws {
        oracle.connect(chain.connected.map(\.index))
        var removed: [String: Int] = [:]
        for node in chain.connected {
            for shop in ShopChain.shops where node.site == shop || node.site == "centre" {
                let shown: [String: Int64] = try values(of: shop, at: node)
                try ShopClients.attribute(to: node.name) {
                    removed[shop] = try oracle.check(shown, of: Self.scope(of: shop).description)
                }
            }
        }
        counts[.countersRemoved] = removed.values.reduce(0, +)
    }

    /// A malformed value reads as `Int64.min`, which the oracle does not accept.
    private func values(of shop: String, at node: SimulatedNode) throws -> [String: Int64] {
        let store: Store = try chain.store(of: node)
        var values: [String: Int64] = [:]
        for state in try store.reader.states(Self.scope(of: shop), after: nil, limit: .max) {
            let text = String(decoding: state.value?.record.body ?? [], as: UTF8.self)
            values[state.key.description] =
                Int64(text.dropFirst(#"{"value":"#.count).dropLast()) ?? .min
        }
        return values
    }

    private func isConnected(_ node: SimulatedNode) -> Bool {
        chain.connected.contains { $0 === node }
    }

    private static func scope(of shop: String) -> Scope {
        Scope(namespace: namespace, audience: .site(shop))
    }

    private func draw(_ bound: Int) -> Int { Int(random.next() % UInt64(bound)) }
}
