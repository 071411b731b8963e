// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshHealth
internal import MeshStore
internal import MeshTrust

/// Rereads the status records of bridge connectors for health checks, at a bounded cost per step.
///
/// A step reads this server's own site, and then takes the other sites in turn.
struct ConnectorScan: Sendable {
    /// A step spends this long on the namespaces that bridges are known to use.
    private static let knownBudget = Duration.milliseconds(40)
    /// It searches the other namespaces for this long.
    private static let searchBudget = Duration.milliseconds(2)
    /// Scans of other sites use at most 1/20 of the time, however many health requests arrive.
    private static let pauseFactor: Int = 20

    private var histories: [Scope: ConnectorHistory] = [:]
    private var known: [Scope] = []
    private var unsearched: [Scope] = []
    private var pausedUntil = Duration.zero

    /// The connectors by site. Those of a sharded centre are listed under this server's shard.
    func facts(at store: StoreReader) -> [String: [ConnectorFacts]] {
        var facts: [String: [ConnectorFacts]] = [:]
        for (scope, history) in histories.sorted(by: { $0.key.namespace < $1.key.namespace }) {
            guard let site = scope.siteName else { continue }
            facts[site == store.defaultSite ? store.site : site, default: []] += history.facts
        }
        return facts
    }

    /// Blocks on the disk.
    mutating func step(in store: StoreReader, servers: [Certificate], clock: any NodeClock) {
        let namespaces: [String]? = Self.attempt(in: store) {
            try ConnectorRecord.namespaces(in: store)
        }
        guard let namespaces else { return }
        let own: Certificate = store.fleetConfig.certificate
        for namespace in namespaces {
            let scope = Scope(namespace: namespace, audience: .site(store.defaultSite))
            read(scope, in: store, now: clock.uptime)
        }
        let began: Duration = clock.uptime
        guard own.ticket.isCentral, began >= pausedUntil else { return }
        defer {
            pausedUntil = began + min(clock.uptime - began, Self.knownBudget) * Self.pauseFactor
        }
        func scopes(areUsed: Bool) -> [Scope] {
            let used = Set(histories.keys.map(\.namespace) + [ConnectorKeys.defaultNamespace])
            return namespaces.filter { used.contains($0) == areUsed }.flatMap { namespace in
                Set(servers.map(\.ticket.defaultSite)).subtracting([store.defaultSite]).sorted()
                    .map { Scope(namespace: namespace, audience: .site($0)) }
            }
        }
        if known.isEmpty {
            histories = histories.filter { namespaces.contains($0.key.namespace) }
            known = scopes(areUsed: true)
        }
        if unsearched.isEmpty { unsearched = scopes(areUsed: false) }
        for (queue, budget) in [(\Self.known, Self.knownBudget), (\.unsearched, Self.searchBudget)]
        {
            let end: Duration = clock.uptime + budget
            while clock.uptime < end, let scope = self[keyPath: queue].popLast() {
                read(scope, in: store, now: clock.uptime)
            }
        }
    }

    private mutating func read(_ scope: Scope, in store: StoreReader, now: Duration) {
        guard let site = scope.siteName, store.fleetConfig.certificate.allows(.read, scope) else {
            return histories[scope] = nil
        }
        let records: [ConnectorRecord]? = Self.attempt(in: store) {
            try ConnectorRecord.all(in: scope, of: store)
        }
        guard let records else { return }
        guard !records.isEmpty else { return histories[scope] = nil }
        histories[scope, default: ConnectorHistory()].observe(
            records, site: site, namespace: scope.namespace, now: now)
    }

    /// Reports an error instead of throwing it, which would hide the server's other health facts.
    private static func attempt<Value>(in store: StoreReader, _ read: () throws -> Value) -> Value?
    {
        do { return try read() } catch StoreError.repairing, StoreError.notFilled {
            // Keep the last results. The repair or the fill is reported as a separate health issue.
        } catch {
            store.report(operation: "read the status of the connectors", error: error)
        }
        return nil
    }
}
