// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshOracle
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// The clients of two counters per site, which a `CounterLedger` checks instead of the oracle.
///
/// One counter is bounded below by zero. The other takes more increments than a counter's record
/// can list, some of them at two servers.
struct CounterClients {
    static let namespace: String = "seats"
    private static let boundedKey: String = "seat"
    private static let busyKey: String = "busy"

    let scheduler: Scheduler
    let log: RunLog
    let fleet: Fleet
    let servers: Servers
    let history: History
    let slowPath: SlowPath

    /// Takes from the bounded counter or, one time in four, adds to it.
    func sell(at node: SimulatedNode) {
        do {
            guard let policy = try node.store?.policies.current(of: Self.namespace),
                policy.writers != .central || node.site == "centre"
            else { return }
            let amount = Int64(scheduler.draw(in: 1...4) * (scheduler.draw(below: 4) == 0 ? 3 : -1))
            let write = Write(.increment(amount, hasFloor: true), try RecordKey(Self.boundedKey))
            let request: WriteRequest = request(write, named: "sale", under: policy, at: node)
            history.sales.recordRequest(amount, at: node.site)
            servers.write(request, at: node) { response in
                switch response {
                case .success:
                    history.sales.recordResponse(amount, at: node.site, isApplied: true)
                    let excess: Int64 = history.sales.oversold(at: node.site)
                    if excess > 0 { log.fail("\(node.name) sold \(excess) that were not there") }
                case .failure(let error):
                    if case .floor = error { log.mark(.soldOut) }
                    guard error.isDefiniteRefusal else { return }
                    history.sales.recordResponse(amount, at: node.site, isApplied: false)
                }
            }
            if amount == -1 { try payWithEmptyCard(at: node, under: policy) }
        } catch { servers.storeFailed(at: node, with: error) }
    }

    /// Retries a payment whose first attempt reaches a neighbour, at once or late, after a top-up.
    private func payWithEmptyCard(at node: SimulatedNode, under policy: NamespacePolicy) throws {
        guard let other = fleet.neighbour(of: node), let otherID = other.store?.author.node,
            try node.store?.certificates.latest(of: otherID) != nil
        else { return }
        let card = try RecordKey("card-\(scheduler.draw())")
        let topUp = request(Write(.increment(100), card), named: "top-up", under: policy, at: node)
        let payment = request(
            Write(.increment(-1, hasFloor: true), card), named: "payment", under: policy, at: node)
        var (isApplied, isRefused) = (false, false)
        let check = {
            guard isApplied, isRefused, !other.isRetired, !history.sales.isExempt(node.site) else {
                return
            }
            log.fail("\(other.name) applied a payment that \(node.name) refused for good")
        }
        let sendFirstAttempt = {
            servers.write(topUp, at: other)
            servers.write(payment, at: other) { response in
                if case .failure(.fenced) = response { log.mark(.fenced) }
                if case .success = response { isApplied = true }
                check()
            }
        }
        var retry: WriteRequest = payment
        retry.isRetry = true
        servers.write(retry, at: node) { response in
            if case .failure(.floor) = response { isRefused = true }
            check()
        }
        if scheduler.chance(0.5) { return sendFirstAttempt() }
        slowPath.send(to: other, sendFirstAttempt)
    }

    /// Adds one to the busy counter. One request in six also reaches a neighbour, at once or late.
    func rush(at node: SimulatedNode) {
        do {
            guard let policy = try node.store?.policies.current(of: Self.namespace) else { return }
            let write = Write(.increment(1), try RecordKey(Self.busyKey))
            let request: WriteRequest = request(write, named: "rush", under: policy, at: node)
            history.rush.recordRequest(1, at: node.site)
            var isAcknowledged: Bool = false
            let send = { (server: SimulatedNode) in
                servers.write(request, at: server) { response in
                    guard case .success = response, !isAcknowledged else { return }
                    isAcknowledged = true
                    history.rush.recordResponse(1, at: node.site, isApplied: true)
                }
            }
            send(node)
            guard scheduler.draw(below: 6) == 0, let other = fleet.neighbour(of: node) else {
                return
            }
            if scheduler.chance(0.5) { return send(other) }
            slowPath.send(to: other) { send(other) }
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
        for node in nodes {
            guard let value = try value(of: Self.boundedKey, at: node),
                let violation = history.sales.check(value, at: node.site)
            else { continue }
            return "\(node.name): \(violation)"
        }
        for node in nodes where reconcilesRetries(at: node.site) {
            guard let value = try value(of: Self.busyKey, at: node),
                let violation = history.rush.check(value, at: node.site)
            else { continue }
            return "\(node.name), '\(Self.busyKey)': \(violation)"
        }
        return nil
    }

    /// The acknowledged increments of both counters, and how many of them `check` ignores.
    var increments: (total: Int, exempt: Int) {
        let (sales, rush) = (history.sales.totals, history.rush.totals)
        let exempt = sales.filter(\.isExempt) + rush.filter { !reconcilesRetries(at: $0.site) }
        return ((sales + rush).map(\.count).reduce(0, +), exempt.map(\.count).reduce(0, +))
    }

    private func reconcilesRetries(at site: String) -> Bool {
        history.oracle.reconcilesRetries(at: fleet.disks(at: site))
    }

    /// A malformed value reads as `Int64.min`, which no ledger accepts.
    private func value(of key: String, at node: SimulatedNode) throws -> Int64? {
        guard let store = node.store, let policy = try store.policies.current(of: Self.namespace),
            let state = try store.get(
                try RecordKey(key), in: policy.scope(of: Self.namespace, site: node.site))
        else { return nil }
        let text = String(decoding: state.value?.record.body ?? [], as: UTF8.self)
        return Int64(text.dropFirst(#"{"value":"#.count).dropLast()) ?? .min
    }
}
