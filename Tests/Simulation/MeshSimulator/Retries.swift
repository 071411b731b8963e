// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshOracle
internal import MeshRules
internal import MeshStore

/// Apps whose answer was lost ask again, of the same server or of a neighbour.
extension Simulation {
    /// An app asks again: it is answered the same, and nothing is written.
    func retry(_ node: SimulatedNode) {
        guard !node.answered.isEmpty else { return }
        let (prepared, receipts) = node.answered[Int(random.next() % UInt64(node.answered.count))]
        if random.next() % 2 == 0 { return retry(prepared, of: node, answered: receipts) }
        write(node, prepared.request) { result in
            self.mark(.retried)
            if case .success(let again) = result, again != receipts {
                self.fail("\(node.name) did again what an app had asked for once")
            }
        }
    }

    /// An app asks a neighbour for what it had asked a server for, whether that did it or not.
    func retry(_ prepared: Apps.Prepared, of node: SimulatedNode, answered: [Receipt]?) {
        if let other = neighbour(of: node) { attempt(prepared, at: other, answered: answered) }
    }

    /// A request is held up on its way to a server. Its client times out and sends it to a
    /// neighbour, and the first attempt arrives later.
    func delay(at node: SimulatedNode, _ namespace: String) {
        guard let other = neighbour(of: node), let store = other.store else { return }
        do {
            guard let made = try apps.request(other, store, namespace: namespace, random: &random)
            else { return }
            let prepared = apps.named(made)
            write(other, prepared)
            arriveLate(at: node) { self.attempt(prepared, at: node, answered: nil) }
        } catch { failed(other, error) }
    }

    /// Runs after a random delay, and not before the server is resumed. Requests that waited for a
    /// paused server reach it in any order.
    func arriveLate(at node: SimulatedNode, tries: Int = 20, _ body: @escaping () -> Void) {
        let delay = random.jittered(.milliseconds(node.isPaused ? 700 : 2000), by: 0.95)
        schedule(after: delay) {
            guard node.isUp, !node.isRetired, self.now < self.roundEnd, tries > 0 else { return }
            if node.isPaused { return self.arriveLate(at: node, tries: tries - 1, body) }
            self.mark(.delayed)
            body()
        }
    }

    func neighbour(of node: SimulatedNode) -> SimulatedNode? {
        nodes.first {
            $0 !== node && $0.site == node.site && $0.isUp && !$0.isPaused && !$0.isRetired
        }
    }

    /// The disks of a site's servers.
    func disks(at site: String) -> Set<Oracle.DiskID> {
        Set(nodes.filter { $0.site == site }.map(\.index))
    }

    /// Tells the oracle of faults under which retries need not be reconciled.
    func noteImpairment(by action: Scenario.Action) {
        switch action {
        case .clock(let name, _), .sleep(let name, _), .lie(let name, _), .copy(let name),
            .rot(let name, _), .rotBeside(let name, _), .rotCommits(let name):
            if let node = node(name) { apps.oracle.impair(node.index) }
        default: break
        }
    }

    private func attempt(_ prepared: Apps.Prepared, at other: SimulatedNode, answered: [Receipt]?) {
        guard prepared.isForNeighbours, prepared.request.idempotency != nil, let store = other.store
        else { return }
        let scope = prepared.request.scope
        var seen: [[(id: Oracle.WriteID, saw: [Oracle.WriteID])]] = []
        do {
            for (parts, write) in zip(prepared.parts, prepared.request.first.writes) {
                let shown = apps.shown(
                    try store.get(write.key, in: scope), of: write.key, in: scope)
                seen.append(parts.map { ($0.id, shown[$0.cell] ?? []) })
            }
        } catch { return failed(other, error) }
        let site = disks(at: other.site)
        write(other, prepared.request) { result in
            if case .failure(.idempotencyMismatch) = result {
                return self.fail("\(other.name) takes one request for two")
            }
            guard case .success(let receipts) = result else { return }
            self.mark(.retriedElsewhere)
            let places = receipts.map { $0.dot?.description ?? "-" }
            self.say("\(other.name) is asked for \(prepared.ids) again: \(places)")
            let known = Set((answered ?? []).compactMap(\.dot))
            for (parts, receipt) in zip(seen, receipts) {
                guard let dot = receipt.dot else { continue }
                // A cell of a counter names what was taken before.
                let isOld = scope.namespace == "stock" && parts.contains { $0.saw.contains($0.id) }
                let isTaken =
                    dot.author.node == other.id && !known.contains(dot) && !isOld
                    && self.takenTwice[scope, default: []].insert(dot).inserted
                for (id, saw) in parts {
                    // A box that moved here brings no names of its former site.
                    if isTaken, saw.contains(id), case .site = scope.audience {
                        self.fail("\(other.name) did again what it showed: \(id)")
                    }
                    if isTaken {
                        self.mark(.takenTwice)
                        self.apps.oracle.again(id, saw: saw, on: other.index, site: site)
                    }
                    self.apps.oracle.acknowledge(id, on: other.index)
                }
            }
        } died: {
            for (id, saw) in seen.joined() {
                self.apps.oracle.again(id, saw: saw, on: other.index, site: site)
            }
        }
    }
}
