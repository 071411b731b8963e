// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
package import MeshAPI
internal import MeshEngine
internal import MeshHealth
internal import MeshMembership
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Knows which sites are offline or slow to deliver their records, so that the centre may lack
/// their latest writes.
///
/// It assesses the fleet only on demand. An assessment in use is renewed in the background, so
/// that a steady reader never waits for one.
package final class StaleSiteMonitor: Sendable {
    package typealias SitesByName = [String: StaleSites.Site]

    /// The topic of the call by which another shard gets `current()`.
    package static let topic: String = "stale"

    /// An assessment lasts for this multiple of its cost, within `lifetimes`.
    private static let reuseFactor: Int = 200
    private static let lifetimes: ClosedRange<Duration> = Duration.seconds(1)...Duration.seconds(5)
    private static let shardTimeout: Duration = .seconds(1)

    private struct State {
        var sites: SitesByName = [:]
        var assessedAt: Duration = .zero
        var lifetime: Duration = .zero
        var renewal: Task<SitesByName, Never>?
    }

    private let sources: HealthSources
    private let shards: ShardService
    private let state: Mutex<State> = Mutex(State())

    init(sources: HealthSources, shards: ShardService) {
        self.sources = sources
        self.shards = shards
    }

    /// Like `current()`, but nil if that would have to wait.
    package func cached() -> SitesByName? {
        state.withLock { state in
            let age: Duration = sources.clock.uptime - state.assessedAt
            if age >= state.lifetime / 2 { _ = renewal(&state) }
            return age < state.lifetime ? state.sites : nil
        }
    }

    /// The stale sites among those that this shard of the centre serves.
    package func current() async -> SitesByName {
        if let sites = cached() { return sites }
        return await state.withLock { renewal(&$0) }.value
    }

    /// The stale sites of all shards that respond promptly.
    package func ofAllShards() async -> SitesByName {
        let owners: Set<String> = Set(shards.map.ownedRanges.compactMap(\.owner))
        let results = await shards.each(of: owners, within: Self.shardTimeout) {
            [self] shard -> SitesByName in
            if shard == shards.localShard { return await current() }
            let reply: [UInt8] = try await shards.open(Self.topic, at: shard).expect()
            return try JSONDecoder().decode(SitesByName.self, from: Data(reply))
        }
        var all: SitesByName = [:]
        for case .success(let sites) in results.values { all.merge(sites) { first, _ in first } }
        return all
    }

    package func serve(_ call: RelayCall) async throws {
        try await call.send(Array(try JSONEncoder().encode(await current())))
    }

    private func renewal(_ state: inout State) -> Task<SitesByName, Never> {
        // The task is detached, as it must not inherit the caller's ban on reading the database.
        let task: Task<SitesByName, Never> =
            state.renewal
            ?? Task.detached(executorPreference: sources.fleet.store.readers) { await self.renew() }
        state.renewal = task
        return task
    }

    private func renew() async -> SitesByName {
        let began: Duration = sources.clock.uptime
        let sites: SitesByName = await assess()
        let earned: Duration = (sources.clock.uptime - began) * Self.reuseFactor
        let lifetime: Duration = min(
            max(earned, Self.lifetimes.lowerBound), Self.lifetimes.upperBound)
        state.withLock { $0 = State(sites: sites, assessedAt: began, lifetime: lifetime) }
        return sites
    }

    private func assess() async -> SitesByName {
        let stored: StoredFacts = await sources.monitor.refreshStored()
        let health = await HealthSnapshot(
            sources, stored: stored, contentState: HealthMonitor.Content(),
            certificates: stored.certificates)
        let shardNames: Set<String> = Set(shards.map.shards.map(\.site))
        var sites: SitesByName = [:]
        for site in health.assessment.sites {
            // Each shard is itself a site. Keep this shard and the edge sites that it serves.
            let name: String = site.site
            if shardNames.contains(name) ? name == shards.localShard : shards.serves(name) {
                sites[name] = StaleSites.Site(site)
            }
        }
        return sites
    }
}

extension SiteHealth {
    /// A server whose first report is still on its way here has not fallen silent.
    fileprivate var hasSilentServer: Bool {
        let hasOldReport: Bool = servers.contains { $0.reportAge != nil && !$0.isReportFresh }
        return issues.contains { $0.code == .suspect || ($0.code == .silent && hasOldReport) }
    }
}

extension StaleSites.Site {
    /// Nil if the site delivers its records, or has no server that could have any.
    fileprivate init?(_ health: SiteHealth) {
        guard !health.servers.isEmpty else { return nil }
        let unsent: PendingRecords? = health.unsent
        let reportsStall: Bool = health.issues.contains { $0.code == .unsent }
        let state: String
        var duration: Duration? = health.outageDuration
        if health.verdict == .dark {
            state = "offline"
        } else if health.verdict == .partly {
            state = "partly_offline"
        } else if unsent?.isStalled == true || reportsStall {
            (state, duration) = ("behind", unsent?.age)
        } else if health.hasSilentServer {
            state = "silent"
        } else {
            return nil
        }
        self.init(
            site: health.site, state: state,
            seconds: duration.map { Double($0.components.seconds) },
            unsent: unsent?.count)
    }
}
