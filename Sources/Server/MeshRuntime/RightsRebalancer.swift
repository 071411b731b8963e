// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Evens out *rights* among the servers of a site. A server's rights are the amount that it may
/// subtract from a bounded counter without coordination.
///
/// An increment normally divides the new rights among the site's servers. A server that was down or
/// not yet enrolled gets nothing, and older versions did not divide rights at all. So when a server
/// appears, this class scans the counters of its site in the background, a page at a time. It
/// saves its `RebalanceProgress`, so that a later scan does not read idle counters again.
final class RightsRebalancer: Sendable {
    private struct Scan {
        let scope: Scope
        /// Nil before the first page.
        var progress: RebalanceProgress?
    }

    private struct State {
        var seenServers: [String: Set<NodeID>] = [:]
        var dueBySite: [String: Instant] = [:]
        var scanStack: [Scan] = []
        /// When the next page may begin; nil while one is being processed.
        var nextPageAt: Instant? = Instant(nanoseconds: 0)
    }

    /// The servers of a site tend to appear together, and one scan should cover them all.
    private static let scanDelay: Duration = .seconds(2)
    private static let retryDelay: Duration = .seconds(30)
    private static let pageSize: Int = 256

    private let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    private let state = Mutex(State())

    init(writer: StoreWriter) { self.writer = writer }

    func directoryChanged(_ update: RightsDirectory.Update, now: Instant) {
        let own: Certificate = store.identity.certificate
        let due: Instant = now.advanced(by: Self.scanDelay)
        state.withLock { state in
            switch update {
            case .site(let site, let servers)
            where site == own.ticket.site || own.ticket.serves(site: site):
                let alive = Set(servers.filter { $0.state == .alive }.map(\.node))
                let seen: Set<NodeID> = state.seenServers[site] ?? [own.node]
                if !alive.isSubset(of: seen) { state.dueBySite[site] = due }
                // The centre gives rights to offline servers too, so it rescans only for new ones.
                state.seenServers[site] = site == own.ticket.site ? alive : seen.union(alive)
            case .shardMap where own.ticket.isCentral:
                // This server may have taken over the rights of another central server, so rescan
                // each site that has a server to receive them. `seen` also counts this server.
                for (site, seen) in state.seenServers where seen.count > 1 {
                    state.dueBySite[site] = due
                }
            default: break
            }
        }
    }

    /// A site that is known only from its bundles is never seen alive, but needs its rights too.
    func scan(site: String, now: Instant) {
        state.withLock { $0.dueBySite[site] = now.advanced(by: Self.scanDelay) }
    }

    /// Returns the next blocking step, if one is due.
    func nextPass(now: Instant) -> (@Sendable () -> Void)? {
        let isDue: Bool = state.withLock { state in
            guard let nextPageAt = state.nextPageAt, nextPageAt <= now,
                !state.scanStack.isEmpty || state.dueBySite.values.contains(where: { $0 <= now })
            else { return false }
            state.nextPageAt = nil
            return true
        }
        guard isDue else { return nil }
        return { [self] in
            do {
                try planScans(now: now)
                try scanPage(now: now)
            } catch { fail(error, now: now) }
        }
    }

    /// Pushes the due sites' scans onto the stack, so that a new site does not wait for others.
    private func planScans(now: Instant) throws {
        let due: [String: Instant] = state.withLock { $0.dueBySite.filter { $0.value <= now } }
        if due.isEmpty { return }
        let counters = try store.policies.all().filter { $0.policy.merge == .counter }
        let namespaces: Set<String> = Set(counters.map(\.namespace))
        // The digest index is read only to list the scopes that these sites have.
        let stored: [Scope] =
            namespaces.isEmpty
            ? [] : try store.readDigests { try $0.scopes(ofSites: Set(due.keys)) }
        let scopes: Set<Scope> = Set(stored).filter { scope in
            guard case .site(let site) = scope.audience else { return false }
            return due[site] != nil && namespaces.contains(scope.namespace)
        }
        state.withLock { state in
            state.scanStack.removeAll { scopes.contains($0.scope) }
            state.scanStack += scopes.sorted().map { Scan(scope: $0) }
            state.dueBySite = state.dueBySite.filter { due[$0.key] != $0.value }
        }
    }

    private func scanPage(now: Instant) throws {
        let directory: RightsDirectory = store.rights.directory
        // Pause if this server cannot write, if another server may be using this server's rights,
        // or if the last decrements of a server that was removed from the site may be missing.
        guard let scan = state.withLock({ $0.scanStack.last }), !directory.areRightsSuspended,
            !directory.awaitsFormerServers, store.writeRefusal == nil
        else { return state.withLock { $0.nextPageAt = now } }
        // Postpone a scope that may lack records, because it could show rights that are used up.
        guard !store.accessScopes.missingRecords.mayAffect(scan.scope),
            !directory.isCatchingUp(on: scan.scope)
        else {
            return state.withLock { state in
                state.scanStack = [scan] + state.scanStack.dropLast()
                state.nextPageAt = now
            }
        }
        guard let policy = try store.policies.current(of: scan.scope.namespace) else {
            return advance(to: nil, now: now)
        }
        let spread: RightsSpread = directory.spread(in: scan.scope, under: policy)
        guard spread.receiverCount > 0 else { return advance(to: nil, now: now) }
        let succession: RightsSuccession = directory.succession(in: scan.scope)
        var progress: RebalanceProgress = scan.progress ?? savedProgress(of: scan.scope)
        progress.prepare(for: spread, succession: succession)
        let (page, isLast) = try store.read {
            try Self.nextPage(of: scan.scope, after: &progress.cursors, in: $0)
        }
        let uneven: [KeyState] = page.filter { counter in
            let rights = CounterRights(counter.cells, succession: succession)
            let ownRights: Int64 = rights.of(store.identity.certificate.node)
            return !spread.rebalancing(ownRights, of: rights, key: counter.key).isEmpty
        }
        if uneven.isEmpty {
            if isLast, !progress.isPartial { save(progress, of: scan.scope) }
            return advance(to: isLast ? nil : progress, now: now)
        }
        let names: [KeyName] = uneven.map { KeyName(scope: scan.scope, key: $0.key) }
        writer.rebalanceRights(names) { [self, progress] in
            switch $0 {
            case .success: advance(to: progress, now: now)
            case .failure(let error): fail(error, now: now)
            }
        }
    }

    /// Reads the counters that have a live record beyond the cursors, and advances those.
    private static func nextPage(
        of scope: Scope, after cursors: inout [WriterGeneration: UInt64],
        in snapshot: any RecordSnapshot
    ) throws -> (counters: [KeyState], isLast: Bool) {
        var keys: [RecordKey] = []
        var room: Int = pageSize
        // Only the stored logs keep a cursor, so that the progress does not grow with reboots.
        var advanced: [WriterGeneration: UInt64] = [:]
        for (log, head) in try snapshot.heads(in: scope, limit: .max) {
            var cursor: UInt64 = cursors[log.author.generation] ?? 0
            if room > 0, cursor < head.frontier {
                let rows = try snapshot.liveRecords(of: log, after: cursor, limit: room)
                for row in rows where !keys.contains(row.version.record.key) {
                    keys.append(row.version.record.key)
                }
                cursor = rows.count < room ? head.frontier : rows[room - 1].version.dot.sequence
                room -= max(1, rows.count)
            }
            advanced[log.author.generation] = cursor
        }
        cursors = advanced
        let counters: [KeyState] = try keys.map {
            KeyState($0, positioned: try snapshot.versions(of: KeyName(scope: scope, key: $0)))
        }
        return (counters: counters, isLast: room > 0)
    }

    private func savedProgress(of scope: Scope) -> RebalanceProgress {
        let rows: [LocalStateRow]? = store.attempt("read how far counter rights are spread") {
            try store.localState.all(.spread, named: [Array(scope.description.utf8)])
        }
        // An absent or unreadable row only makes the scan start at the beginning.
        return (try? RebalanceProgress(decoding: rows?.first?.value ?? [])) ?? RebalanceProgress()
    }

    private func save(_ progress: RebalanceProgress, of scope: Scope) {
        let name: [UInt8] = Array(scope.description.utf8)
        store.attempt("save how far counter rights are spread") {
            try store.localState.put(.spread, name, value: progress.encoded)
        }
    }

    /// - Parameter progress: nil ends the current scan.
    private func advance(to progress: RebalanceProgress?, now: Instant) {
        state.withLock { state in
            if let scan = state.scanStack.popLast(), let progress {
                state.scanStack.append(Scan(scope: scan.scope, progress: progress))
            }
            state.nextPageAt = now
        }
    }

    private func fail(_ error: any Error, now: Instant) {
        store.report(operation: "spread counter rights", error: error)
        state.withLock { $0.nextPageAt = now.advanced(by: Self.retryDelay) }
    }
}
