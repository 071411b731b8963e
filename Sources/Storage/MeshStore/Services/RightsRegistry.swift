// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication
package import MeshRules
internal import MeshTrust
internal import Synchronization

/// Tracks which servers may use the rights to decrement bounded counters.
///
/// A bounded counter's value is divided among servers, so that each server can subtract without
/// asking the others. If the value is 10, server A may hold the *rights* to 6 units and server B to
/// 4. Two kinds of replicated record let B use A's rights while A is switched off:
/// - A *release* is written at an operator's request when A is unreachable.
/// - A `RightsCustody` is written when A lends its rights to B, and when B returns them.
///
/// This type builds both kinds of record, and loads them into the in-memory `RightsDirectory`.
package struct RightsRegistry: Sendable {
    private static let commonPrefix: String = "rights-"
    private static let releasePrefix: String = "rights-released/"
    /// Names a row of local state. The row lists the servers that have left this site for good and
    /// whose last decrements have arrived. The value is a format byte (1), followed by 32-byte node
    /// IDs. The row's kind is `.copy`, because the row describes this copy of the database.
    private static let formerServersKey: [UInt8] = Array("inherited".utf8)
    private static let pageSize: Int = 500
    private static let releasesMax: Int = 1024

    let store: StoreReader

    package var directory: RightsDirectory { store.rightsDirectory.withLock { $0 } }

    package func apply(_ update: RightsDirectory.Update) {
        store.rightsDirectory.withLock { $0.apply(update) }
    }

    package func counterScopes(of site: String) throws -> [Scope] {
        try counterScopes(ofSites: [site]).filter {
            store.fleetConfig.certificate.allows(.read, $0)
        }
    }

    private func counterScopes(ofSites sites: Set<String>) throws -> [Scope] {
        let scopes: [Scope] = try store.policies.all().filter { $0.policy.merge == .counter }
            .flatMap { known in sites.map { known.policy.scope(of: known.namespace, site: $0) } }
        return Set(scopes).sorted()
    }

    /// Returns the number of counters in which each group of servers holds rights, ignoring loans
    /// and releases. It examines this site's counters and those that it shares with other sites.
    ///
    /// - Parameters:
    ///   - groupByHolder: groups servers by short ID. With `[a: x, b: x]`, `counts[x]` is the
    ///     number of counters to which `a` or `b` has rights.
    ///   - limit: the search ends after about this many counters.
    ///   - floorlessMax: until this many are examined, a page of counters is left out if its
    ///     decrements have no floor, and so need no rights.
    package func countCounters(
        groupedBy groupByHolder: [UInt64: UInt64], examining limit: Int,
        skippingFloorless floorlessMax: Int = 0
    ) throws -> (counts: [UInt64: Int], isComplete: Bool) {
        if groupByHolder.isEmpty { return ([:], true) }
        var counts: [UInt64: Int] = [:]
        var examined: Int = 0
        for scope in try counterScopes(of: store.defaultSite) {
            let succession: RightsSuccession = directory.succession(in: scope).withoutStandIns
            var page: [KeyState] = []
            repeat {
                guard examined < limit else { return (counts, false) }
                page = try store.states(scope, after: page.last?.key, limit: Self.pageSize)
                examined += page.count
                if examined < floorlessMax, FloorBreach.areUsedWithoutFloor(page) { continue }
                for counter in page {
                    let holders = CounterRights(counter.cells, succession: succession).holders
                    for group in Set(holders.compactMap { groupByHolder[$0.shortID] }) {
                        counts[group, default: 0] += 1
                    }
                }
            } while page.count == Self.pageSize
        }
        return (counts, true)
    }

    // MARK: Waiting for the decrements that a new or restored server has missed

    /// The counter scopes that sites share, and those of `sites` and of every site with records
    /// here. This server may not be allowed to read all of them.
    package func allCounterScopes(including sites: Set<String>) throws -> [Scope] {
        var sites: Set<String> = sites.union([store.defaultSite])
        for case .site(let site) in try store.scopes().map(\.audience) { sites.insert(site) }
        return try counterScopes(ofSites: sites)
    }

    /// Ends the wait for missed decrements, so that rights can be used; nil stands for all scopes.
    package func markCaughtUp(_ scopes: Set<Scope>?) { publish(.confirmed(scopes)) }

    /// Blocks the use of rights after a restore from a VM snapshot, which forgets later decrements.
    func blockIfVMRestored() {
        let isRestored = store.process.observeRestore { apply(.restored) }
        if isRestored { store.observers.rightsChanged(.restored) }
    }

    /// Stops waiting for possibly missing decrements, at an operator's request.
    package func resume() throws {
        markCaughtUp(nil)
        publish(.caughtUpWithFormer(directory.formerNeighbours))
        try saveFormerServers()
    }

    package func saveFormerServers() throws {
        guard let nodes = directory.caughtUpWithFormer, store.suspension == nil else { return }
        try store.localState.put(
            .copy, Self.formerServersKey, value: [1] + nodes.sorted().flatMap(\.array))
    }

    package func loadFormerServers() throws {
        guard let entry = try store.localState.all(.copy, named: [Self.formerServersKey]).first
        else { return }
        let nodes: [NodeID] = stride(from: 1, to: entry.value.count, by: 32).compactMap {
            NodeID(Array(entry.value[$0...].prefix(32)))
        }
        publish(.caughtUpWithFormer(Set(nodes)))
    }

    // MARK: Lending rights

    /// The total length of each node's logs in each counter scope.
    package func logLengths(of nodes: Set<NodeID>) throws -> RightsCustody.LogLengths {
        let scopes: [Scope] = try counterScopes(of: store.site)
        let purged: [String] = try store.policies.all().filter {
            $0.policy.merge == .counter && $0.document.retention.period != nil
        }.map(\.namespace)
        return try store.records.read { snapshot in
            var logLengths: RightsCustody.LogLengths = [:]
            for scope in scopes {
                // Servers purge a log at different times, which must not change the sums.
                var ends: [Author: UInt64] =
                    purged.contains(scope.namespace) ? try snapshot.summarisedLogs(in: scope) : [:]
                for (log, head) in try snapshot.heads(in: scope, limit: .max) {
                    ends[log.author] = head.frontier
                }
                for (author, end) in ends where nodes.contains(author.node) {
                    logLengths[scope, default: [:]][author.node, default: 0] &+= end
                }
            }
            return logLengths
        }
    }

    package func request(recording custody: RightsCustody) throws -> WriteRequest {
        let key = try RecordKey(Self.key(of: custody))
        return WriteRequest(
            scope: rightsScope, writes: [Write(.put, key, contentType: "", body: custody.encoded)])
    }

    /// Each author has its own key, so that a late write cannot supersede a newer loan or return.
    private static func key(of custody: RightsCustody) -> String {
        "\(commonPrefix)custody/\(custody.owner)/\(custody.giver)"
    }

    private static func decodeCustody(in version: RecordVersion) -> RightsCustody? {
        // Releases and tombstones share the prefix, and do not decode.
        let custody = try? RightsCustody(decoding: version.record.body, by: version.dot.author.node)
        return custody.map(key) == version.record.key.description ? custody : nil
    }

    // MARK: Releases

    /// The scope of this site's releases and custody records.
    package var rightsScope: Scope { CopyCodec.statusScope(at: store.site) }

    package func request(releasing: [NodeID] = [], endingReleases: [NodeID]) throws -> WriteRequest
    {
        func write(_ kind: Record.Kind, _ node: NodeID) throws -> Write {
            let key = try RecordKey("\(Self.releasePrefix)\(node)")
            return Write(kind, key, contentType: "", body: kind == .put ? node.array : [])
        }
        let writes: [Write] =
            try releasing.map { try write(.put, $0) }
            + endingReleases.map { try write(.delete, $0) }
        return WriteRequest(scope: rightsScope, writes: writes)
    }

    /// Reloads the releases and loans if a transaction touched them. Call it between transactions.
    func refresh(after touched: TouchedKeys) {
        guard touched.touchesSystemScopes else { return }
        let scope: Scope = rightsScope
        let isTouched: Bool =
            touched.areUnknown || touched.wholeScopes.contains(scope)
            || touched.keys.contains {
                $0.scope == scope && $0.key.utf8.starts(with: Self.commonPrefix.utf8)
            }
        if isTouched { store.attempt("read the releases of counter rights", load) }
    }

    /// Reads the custody records and releases into the directory. A release wins over a concurrent
    /// deletion of it, so that all servers agree without clocks.
    package func load() throws {
        let prefix: [UInt8] = Array(Self.commonPrefix.utf8)
        let versions: [RecordVersion] = try store.records.read { snapshot in
            let keys: [[UInt8]] = try snapshot.keys(
                in: rightsScope, from: prefix, including: false, limit: Self.releasesMax
            ).filter { $0.starts(with: prefix) }
            if keys.count == Self.releasesMax {
                store.reportTruncation(of: "releases of counter rights", at: Self.releasesMax)
            }
            return try keys.flatMap { key in
                let name = KeyName(scope: rightsScope, key: try RecordKey(validating: key))
                return try snapshot.versions(of: name).map(\.version)
            }
        }
        let custody = RightsCustody.latest(of: versions.compactMap(Self.decodeCustody))
        if custody != directory.custody { publish(.custody(custody)) }
        let released: Set<NodeID> = Set(versions.map(\.record).compactMap(Self.releasedNode))
        if released != directory.released { publish(.released(released)) }
    }

    private func publish(_ update: RightsDirectory.Update) {
        apply(update)
        store.observers.rightsChanged(update)
    }

    private static func releasedNode(in record: Record) -> NodeID? {
        guard record.kind == .put, let node = NodeID(record.body) else { return nil }
        return record.key.description == "\(releasePrefix)\(node)" ? node : nil
    }
}

extension KeyState {
    /// Each writer's contribution (cell) to a counter.
    package var cells: [(node: NodeID, cell: CounterCell)] {
        stored.filter { $0.merge == .counter }.compactMap { version in
            CounterCell(version.record).map { (version.dot.author.node, $0) }
        }
    }
}
