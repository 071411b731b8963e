// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Writes and renews keys with a time to live, and checks that each expires, but never early.
///
/// Nothing is exempt, so a scenario must not lose such a key with a disk, and must end with enough
/// time for the last one to expire.
final class TTLClients {
    static let namespace: String = "holds"
    private static let ttlSeconds: UInt32 = 5
    private static let keyCount: Int = 4

    private let scheduler: Scheduler
    private let log: RunLog
    private let workers: ExpiryWorkers
    private let servers: Servers
    private var names: Set<KeyName> = []

    init(scheduler: Scheduler, log: RunLog, fleet: Fleet, servers: Servers) {
        self.scheduler = scheduler
        self.log = log
        self.servers = servers
        workers = ExpiryWorkers(scheduler: scheduler, log: log, fleet: fleet, servers: servers)
    }

    func write(at node: SimulatedNode) {
        let text: String = "hold-\(scheduler.draw(below: Self.keyCount))"
        guard let key = node.readStore(reportingTo: log, { _ in try RecordKey(text) }) else {
            return
        }
        if names.isEmpty { workers.runRepeatedly() }
        let scope = Scope(namespace: Self.namespace, audience: .site(node.site))
        names.insert(KeyName(scope: scope, key: key))
        var write = Write(.put, key, body: key.utf8)
        write.ttlSeconds = Self.ttlSeconds
        var isAcknowledged: Bool = false
        servers.write(WriteRequest(scope: scope, writes: [write]), at: node) { response in
            if case .success = response { isAcknowledged = true }
        }
        scheduler.schedule(after: .seconds(Self.ttlSeconds) - .milliseconds(10)) { [log] in
            let isGone: Bool? = node.readStore(reportingTo: log) {
                try $0.reader.get(key, in: scope)?.value == nil
            }
            if isAcknowledged, isGone == true { log.fail("\(text) expired early at \(node.name)") }
        }
    }

    /// Returns a key that a converged server still shows, or nil.
    func check(at nodes: [SimulatedNode]) throws -> String? {
        for node in nodes {
            for name in names
            where try node.store?.reader.get(name.key, in: name.scope)?.value != nil {
                return "\(name.key) has not expired at \(node.name)"
            }
        }
        return nil
    }
}
