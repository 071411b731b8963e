// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshOracle
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// A counter that takes more increments than a cell lists, some of them at two servers.
extension Simulation {
    private static let key = "busy"

    /// Adds one. One request in six also reaches a neighbour, at once or late.
    func rush(_ node: SimulatedNode) {
        do {
            guard let policy = try node.store?.policy(of: Sales.namespace) else { return }
            let name = "rush \(random.next())"
            let request = WriteRequest(
                scope: policy.scope(of: Sales.namespace, site: node.site),
                writes: [Write(.increment(1), try RecordKey(Self.key))],
                idempotency: (name, Blake2b.hash(Array(name.utf8))))
            apps.rush.ask(node.site, 1)
            var isAnswered = false
            let send = { (server: SimulatedNode) in
                self.write(
                    server, request,
                    then: { result in
                        guard case .success = result, !isAnswered else { return }
                        isAnswered = true
                        self.apps.rush.answer(node.site, 1, isDone: true)
                    })
            }
            send(node)
            guard random.next() % 6 == 0, let other = neighbour(of: node) else { return }
            if chance(0.5) { send(other) } else { arriveLate(at: other) { send(other) } }
        } catch { failed(node, error) }
    }

    /// Compares each server's value with the number of requests at its site.
    func judgeRush() throws -> String? {
        for node in members where apps.oracle.reconcilesRetries(at: disks(at: node.site)) {
            guard let value = try counterValue(Self.key, at: node),
                let fault = apps.rush.judge(node.site, shows: value)
            else { continue }
            return "\(node.name), '\(Self.key)': \(fault)"
        }
        return nil
    }
}
