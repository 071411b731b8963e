// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Writes numbered receipts, and checks that no number repeats and no series has a gap.
///
/// Nothing is exempt, so a scenario must not combine this with a rollback that a server cannot
/// detect, or lose a receipt from the middle of a series.
final class ReceiptClients {
    static let namespace: String = "receipts"

    private let log: RunLog
    private let servers: Servers
    private var sent: [KeyName] = []
    private var printed: [SerialNumber: KeyName] = [:]

    init(log: RunLog, servers: Servers) {
        self.log = log
        self.servers = servers
    }

    func write(at node: SimulatedNode) {
        let text: String = "receipt-\(sent.count)"
        guard let key = node.readStore(reportingTo: log, { _ in try RecordKey(text) }) else {
            return
        }
        let name = KeyName(
            scope: Scope(namespace: Self.namespace, audience: .site(node.site)), key: key)
        sent.append(name)
        var write = Write(.put, key, body: key.utf8)
        write.series = "till"
        let request = WriteRequest(
            scope: name.scope, writes: [write], idempotency: (text, Blake2b.hash(key.utf8)))
        servers.write(request, at: node) { [self] response in
            guard case .success(let receipts) = response else { return }
            guard let number = receipts.first?.number else {
                return log.fail("\(node.name) gave \(text) no number")
            }
            if printed.updateValue(name, forKey: number) != nil {
                log.fail("\(node.name) repeated number \(number.number) of \(number.series)")
            }
            log.mark(.numbered)
        }
    }

    /// Returns what is wrong with the numbers that the converged centre shows, or nil.
    func check(at centre: SimulatedNode) throws -> String? {
        var all: [SerialNumber: KeyName] = printed
        for name in sent {
            guard let state = try centre.store?.reader.get(name.key, in: name.scope) else {
                continue
            }
            for number in state.versions.flatMap(state.numbers)
            where all.updateValue(name, forKey: number) ?? name != name {
                return "two receipts have number \(number.number) of \(number.series)"
            }
        }
        if Set(all.values).count < all.count { return "a receipt has changed its number" }
        let afterGap: SerialNumber? = all.keys.first {
            $0.number > 1 && all[SerialNumber(series: $0.series, number: $0.number - 1)] == nil
        }
        return afterGap.map { "\($0.series) has a gap before number \($0.number)" }
    }
}
