// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Decides which client writes: the one for a namespace, or a random one.
struct Workload {
    let scheduler: Scheduler
    let fleet: Fleet
    let clients: Clients
    let levels: AckClients
    let counters: CounterClients
    let ttlClients: TTLClients
    let receipts: ReceiptClients

    func write(to namespace: String, at node: SimulatedNode) {
        switch namespace {
        case CounterClients.namespace: counters.sell(at: node)
        case TTLClients.namespace: ttlClients.write(at: node)
        case ReceiptClients.namespace: receipts.write(at: node)
        default: clients.write(to: [namespace], at: node)
        }
    }

    /// Runs the counter, TTL and receipt checks on a converged mesh. Returns a violation, or nil.
    func check(at nodes: [SimulatedNode]) throws -> String? {
        try counters.check(at: nodes) ?? ttlClients.check(at: nodes)
            ?? receipts.check(at: fleet.centre)
    }

    /// Sends a random request to a random server about every 400 ms.
    func runRandomly(until end: Instant) {
        guard scheduler.now < end else { return }
        let node: SimulatedNode = scheduler.pick(fleet.nodes)
        let namespace: String = scheduler.pick([
            "notes", "notes", "orders", "desk", "prices", "club", "stock", "stock", "cards",
            "seats", "seats",
        ])
        if node.isUp, !node.isPaused, scheduler.now >= node.firstRequestTime {
            switch scheduler.draw(below: 40) {
            case 0, 1, 2: clients.retry(at: node)
            case 3:
                clients.write(
                    to: ["desk", "orders", "stock", "notes", "orders", "stock"], at: node)
            case 4, 5: clients.writeOnFalseCondition(at: node)
            case 6, 7, 8:
                clients.writeDelayed(
                    to: scheduler.pick(["desk", "desk", "notes", "cards", "stock"]), at: node)
            case 9, 10, 11, 12: clients.send(randomResave(), to: node)
            default: write(to: namespace, at: node)
            }
        }
        scheduler.schedule(after: scheduler.jittered(.milliseconds(400), by: 0.9)) {
            runRandomly(until: end)
        }
    }

    private func randomResave() -> ScriptedRequest {
        let number: Int = scheduler.draw(below: 4)
        let namespace: String = scheduler.pick(["cards", "cards", "notes", "desk"])
        guard namespace == "cards" else {
            return .resave(namespaces: [namespace], key: "k/\(number)", changing: nil)
        }
        let field: String? = scheduler.flip(0.5) ? scheduler.pick(ClientModel.fields) : nil
        return .resave(namespaces: [namespace], key: "o/\(number)", changing: field)
    }
}
