// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
internal import MeshHealth
internal import MeshMembership
internal import MeshReplication
internal import MeshStore
internal import Synchronization

/// Notes the size of each scope and the disk's use once a day, and forecasts when the disk is full.
///
/// The history is local state, with a row for each scope and an unnamed one for the disk.
final class GrowthMonitor: Sendable {
    private static let interval: Duration = .seconds(60)
    /// This row exists during a warning, so that a reboot does not end it early.
    private static let warningRow: [UInt8] = Array("warning".utf8)

    private let store: StoreReader
    private let directory: String
    private let clock: any NodeClock
    private let scopes: Mutex<[Scope: ScopeGrowth]> = Mutex([:])
    private let lastForecast: Mutex<DiskForecast?> = Mutex(nil)

    init(store: StoreReader, directory: String, clock: any NodeClock) {
        self.store = store
        self.directory = directory
        self.clock = clock
    }

    var forecast: DiskForecast? { lastForecast.withLock { $0 } }

    private var today: Int { Int(store.nowMs / 86_400_000) }

    /// Estimates the size of a scope's live records, of which it may read a few.
    func size(of scope: Scope) throws -> (bytes: Int, perDay: Int?) {
        let count: Int = try store.liveCount(in: scope)
        let found: ScopeGrowth = try growth(of: scope, count: count)
        return (count * found.bytesPerRecord, found.bytesPerDay.map { Int(clampingBytes: $0) })
    }

    private func growth(of scope: Scope, count: Int) throws -> ScopeGrowth {
        let day: Int = today
        var growth: ScopeGrowth = scopes.withLock { $0[scope] } ?? ScopeGrowth()
        guard growth.needsSample(count: count, on: day) else { return growth }
        try store.read { try growth.sample(scope, in: $0, on: day) }
        // The daily pass may have extended the history meanwhile.
        scopes.withLock { $0[scope, default: ScopeGrowth()].adoptSample(of: growth) }
        return growth
    }

    /// The bytes a day that each namespace is known to keep for ever for lack of a period.
    func unlimitedGrowth(under policies: [KnownPolicy]) -> [String: Int] {
        let rates = sources(under: policies).filter { !$0.hasPeriod }
            .map { ($0.namespace, $0.bytesPerDay) }
        return Dictionary(rates, uniquingKeysWith: +).mapValues { Int(clampingBytes: $0) }
    }

    private func sources(under policies: [KnownPolicy]) -> [DiskForecast.Source] {
        var documents: [String: PolicyDocument] = [:]
        for policy in policies where policy.isCurrent && policy.document.retention != .dropped {
            documents[policy.namespace] = policy.document
        }
        let day: Int = today
        return scopes.withLock { $0 }.compactMap { scope, growth in
            documents[scope.namespace].flatMap { growth.source(under: $0, on: day) }
        }
    }

    /// Runs until the task is cancelled. Blocks on the disk.
    func run() async {
        var disk: GrowthSeries?
        repeat {
            guard store.suspension == nil, store.availability == .available else { continue }
            await store.attempt("follow the growth of the data") {
                var series: GrowthSeries = try disk ?? load()
                defer { disk = series }
                let space: ServerReport.Disk? = ServerReport.Disk(at: directory)
                let day: Int = today
                if !series.hasSample(on: day) {
                    series.add(space.map { $0.total &- $0.free } ?? 0, on: day)
                    try await sampleScopes(on: day, saving: series)
                }
                try updateForecast(free: space?.free, bytesPerDay: series.perDay)
            }
        } while (try? await clock.sleep(for: Self.interval, tolerance: .seconds(10))) != nil
    }

    private func load() throws -> GrowthSeries {
        var disk = GrowthSeries()
        for row in try store.localState.all(.growth) {
            // An unreadable row only makes a rate unknown, and the next sample replaces it.
            if let scope = Scope(String(decoding: row.name, as: UTF8.self)) {
                let growth = try? MeshJSON.decode(ScopeGrowth.self, from: Data(row.value))
                scopes.withLock { $0[scope] = growth ?? ScopeGrowth() }
            } else if row.name.isEmpty {
                disk = (try? MeshJSON.decode(GrowthSeries.self, from: Data(row.value))) ?? disk
            }
        }
        return disk
    }

    private func sampleScopes(on day: Int, saving disk: GrowthSeries) async throws {
        var current: [Scope: ScopeGrowth] = [:]
        for scope in try store.scopes() where !scope.isBuiltIn {
            await Task.yield()
            // The next start repeats a pass that a stop has interrupted.
            if Task.isCancelled { return }
            let count: Int = try store.liveCount(in: scope)
            guard count > 0 else { continue }
            current[scope] = try growth(of: scope, count: count)
            current[scope]?.add(count: count, on: day)
        }
        let previous: [Scope: ScopeGrowth] = scopes.withLock { exchange(&$0, with: current) }
        var rows: [LocalStateRow] = [(name: [], value: Array(try MeshJSON.encode(disk)))]
        for (scope, growth) in current {
            rows.append((Array(scope.description.utf8), Array(try MeshJSON.encode(growth))))
        }
        let emptied: [Scope] = previous.keys.filter { current[$0] == nil }
        try store.localState.update(
            .growth, removing: emptied.map { Array($0.description.utf8) }, putting: rows)
    }

    private func updateForecast(free: UInt64?, bytesPerDay: Double?) throws {
        let wasWarning: Bool = try !store.localState.all(.growth, named: [Self.warningRow]).isEmpty
        func predict(from sources: [DiskForecast.Source]) -> DiskForecast? {
            guard let free, let bytesPerDay else { return nil }
            return DiskForecast(
                free: free, bytesPerDay: bytesPerDay, sources: sources, wasWarning: wasWarning)
        }
        var result: DiskForecast? = predict(from: [])
        // The records of a database server are on another disk.
        if result != nil, store.leasedStore == nil {
            result = predict(from: sources(under: try store.policies.all()))
        }
        lastForecast.withLock { $0 = result }
        guard wasWarning != (result != nil) else { return }
        try store.localState.put(.growth, Self.warningRow, value: wasWarning ? nil : [1])
    }
}
