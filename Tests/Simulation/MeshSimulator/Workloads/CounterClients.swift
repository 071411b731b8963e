// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshOracle
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// The clients of two counters per site, which ledgers check instead of the oracle.
///
/// One counter is bounded below by zero. The other takes more increments than a counter's record
/// can list, some of them at two servers.
struct CounterClients {
    static let namespace: String = "seats"
    private static let busyKey: String = "busy"

    let scheduler: Scheduler
    let log: RunLog
    let fleet: Fleet
    let servers: Servers
    let history: History
    let levels: AckClients
    let delayer: RequestDelayer

    /// Subtracts from the bounded counter or, one time in four, adds to it.
    func sell(at node: SimulatedNode) {
        do {
            guard let policy = try node.store?.reader.policies.current(of: Self.namespace),
                policy.writers != .central || node.site == "centre"
            else { return }
            let amount = Int64(scheduler.draw(in: 1...4) * (scheduler.draw(below: 4) == 0 ? 3 : -1))
            add(amount, toStockOf: node.site, at: node)
            if amount == -1 { try payWithEmptyCard(at: node, under: policy) }
        } catch { servers.storeFailed(at: node, with: error) }
    }

    /// Changes a site's bounded counter through one of its servers, or through the centre.
    func add(_ amount: Int64, toStockOf site: String, at node: SimulatedNode) {
        guard let key = node.readStore(reportingTo: log, { _ in try RecordKey(StockAudit.key) })
        else { return }
        let name: String = "sale \(scheduler.draw())"
        let request = WriteRequest(
            scope: StockAudit.scope(of: site),
            writes: [Write(.increment(amount, hasFloor: true), key)],
            idempotency: (name, Blake2b.hash(Array(name.utf8))))
        let id: StockLedger.ID = Increment.id(of: RequestInfo.id(of: name), at: 0)
        history.stock.ledgers[site, default: StockLedger()].request(id, amount: amount)
        levels.write(request, at: node) { response in
            switch response {
            case .success: history.stock.ledgers[site]?.respond(to: id, isApplied: true)
            case .failure(let error):
                if case .refused(.floor) = error { log.mark(.soldOut) }
                guard error.isDefiniteRefusal else { return }
                history.stock.ledgers[site]?.respond(to: id, isApplied: false)
            }
        }
    }

    /// Checks that a payment whose retry was refused is never applied by its first attempt.
    ///
    /// The retry reaches `node` while the card is empty. The first attempt reaches a neighbour, at
    /// once or late, after a top-up.
    private func payWithEmptyCard(at node: SimulatedNode, under policy: NamespacePolicy) throws {
        guard let other = fleet.neighbour(of: node), let otherID = other.store?.reader.author.node,
            try node.store?.reader.certificates.latest(of: otherID) != nil
        else { return }
        let card = try RecordKey("card-\(scheduler.draw())")
        let topUp = request(Write(.increment(100), card), named: "top-up", under: policy, at: node)
        let payment = request(
            Write(.increment(-1, hasFloor: true), card), named: "payment", under: policy, at: node)
        var (isApplied, isRefused) = (false, false)
        let check = {
            guard isApplied, isRefused, !other.isRetired, !history.unfencedSites.contains(node.site)
            else {
                return
            }
            log.fail("\(other.name) applied a payment that \(node.name) refused for good")
        }
        let sendFirstAttempt = {
            servers.write(topUp, at: other)
            servers.write(payment, at: other) { response in
                if case .failure(.refused(.fenced)) = response { log.mark(.fenced) }
                if case .success = response { isApplied = true }
                check()
            }
        }
        var retry: WriteRequest = payment
        retry.isRetry = true
        servers.write(retry, at: node) { response in
            if case .failure(.refused(.floor)) = response { isRefused = true }
            check()
        }
        if scheduler.flip(0.5) { return sendFirstAttempt() }
        delayer.send(to: other, sendFirstAttempt)
    }

    /// Adds one to the busy counter. One request in six also reaches a neighbour, at once or late.
    func incrementBusyCounter(at node: SimulatedNode) {
        do {
            guard let policy = try node.store?.reader.policies.current(of: Self.namespace) else {
                return
            }
            let write = Write(.increment(1), try RecordKey(Self.busyKey))
            let request: WriteRequest = request(write, named: "rush", under: policy, at: node)
            history.busyCounter.recordRequest(1, at: node.site)
            var isAcknowledged: Bool = false
            let send = { (server: SimulatedNode) in
                levels.write(request, at: server) { response in
                    guard case .success = response, !isAcknowledged else { return }
                    isAcknowledged = true
                    history.busyCounter.recordResponse(1, at: node.site, isApplied: true)
                }
            }
            send(node)
            guard scheduler.draw(below: 6) == 0, let other = fleet.neighbour(of: node) else {
                return
            }
            if scheduler.flip(0.5) { return send(other) }
            delayer.send(to: other) { send(other) }
        } catch { servers.storeFailed(at: node, with: error) }
    }

    private func request(
        _ write: Write, named prefix: String, under policy: NamespacePolicy, at node: SimulatedNode
    ) -> WriteRequest {
        let key: String = "\(prefix) \(scheduler.draw())"
        return WriteRequest(
            scope: policy.scope(of: Self.namespace, site: node.site), writes: [write],
            idempotency: (key, Blake2b.hash(Array(key.utf8))))
    }

    /// Returns how a converged server's counters differ from their ledgers, or nil.
    func check(at nodes: [SimulatedNode]) throws -> String? {
        for node in nodes { history.stock.read(node) }
        for node in nodes where node.isUp {
            guard let ledger = history.stock.ledgers[node.site],
                let violation = ledger.check(try Self.value(of: StockAudit.key, at: node) ?? 0)
            else { continue }
            return "\(node.name): \(violation)"
        }
        for node in nodes where reconcilesRetries(at: node.site) {
            guard let value = try Self.value(of: Self.busyKey, at: node),
                let violation = history.busyCounter.check(value, at: node.site)
            else { continue }
            return "\(node.name), '\(Self.busyKey)': \(violation)"
        }
        return nil
    }

    /// The acknowledged increments of the busy counter, and how many of them `check` ignores.
    var increments: (total: Int, exempt: Int) {
        let totals: [String: Int] = history.busyCounter.totals
        let exempt: [String: Int] = totals.filter { !reconcilesRetries(at: $0.key) }
        return (totals.values.reduce(0, +), exempt.values.reduce(0, +))
    }

    private func reconcilesRetries(at site: String) -> Bool {
        history.oracle.reconcilesRetries(at: fleet.disks(at: site))
    }

    /// A malformed value reads as `Int64.min`, which no ledger accepts.
    static func value(of key: String, at node: SimulatedNode) throws -> Int64? {
        guard
            let state = try node.store?.reader.get(
                RecordKey(key), in: StockAudit.scope(of: node.site))
        else { return nil }
        let text = String(decoding: state.value?.record.body ?? [], as: UTF8.self)
        return Int64(text.dropFirst(#"{"value":"#.count).dropLast()) ?? .min
    }
}
