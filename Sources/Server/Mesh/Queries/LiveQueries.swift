// SPDX-License-Identifier: Apache-2.0

internal import MeshBasics
internal import MeshCore
internal import MeshIndex
internal import MeshQuery
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Wakes the subscribers of the live queries that a write can affect.
///
/// Subscribers of equal queries share one result.
final class LiveQueries: IndexObserver {
    /// One client's subscription to a shared result.
    final class Subscriber: Sendable {
        let subscription: ChangeSubscription
        let shared: SharedResult
        /// While this is valid, the last check of the client's access still holds.
        let authorization: Mutex<AccessValidity?> = Mutex(nil)
        private let account: String
        private let entry: Int
        private let owner: LiveQueries

        init(to query: Query, for account: String, in owner: LiveQueries) throws {
            let footprint = try QueryFootprint(query)
            let subscription = try owner.hub.subscribe(to: .nothing)
            (self.account, self.owner, self.subscription) = (account, owner, subscription)
            (entry, shared) = owner.editRegistry { $0.add(subscription.id, to: footprint) }
        }

        deinit { owner.editRegistry { $0.remove(subscription.id, from: entry) } }

        /// Waits for the disk, but not for an index that is being built.
        func result(from index: FieldIndex) async throws -> LiveResult {
            try await shared.value(for: account) {
                owner.runs.add(1, ordering: .relaxed)
                return try await index.execute(shared.footprint.query, timeout: .zero)
            }
        }
    }

    /// The pause after an index update that affected no result, so that further writes are batched.
    private static let pause: Duration = .milliseconds(25)
    /// A write to these can change what a query means.
    private static let definitions: Set<String> = [
        NamespacePolicy.meshNamespace, NamespacePolicy.indexNamespace, Revocation.namespace,
        FleetChange.namespace,
    ]

    private let hub: ChangeHub
    private let registry: Mutex<LiveRegistry> = Mutex(LiveRegistry())
    /// A copy of the registry's namespaces, so that writes never wait for the registry's lock.
    private let observed: Mutex<Set<String>> = Mutex([])
    /// For each namespace that has an updating task, whether a write awaits that task.
    private let pending: Mutex<[String: Bool]> = Mutex([:])
    /// The namespaces that need such a task. Each is here at most once.
    private let updates = AsyncStream.makeStream(of: String.self)
    private let wakeCount: Atomic<Int> = Atomic(0)
    private let runs: Atomic<Int> = Atomic(0)

    init(hub: ChangeHub) { self.hub = hub }

    var metrics: [Metric] {
        let count: Int = registry.withLock { $0.entries.count }
        return [
            Metric(
                "live_queries", .gauge, help: "Distinct live queries that have a subscriber.",
                samples: [Metric.Sample(count)]),
            Metric(
                "live_query_runs_total", .counter, help: "Evaluations of live queries.",
                samples: [Metric.Sample(runs.load(ordering: .relaxed))]),
        ]
    }

    private func editRegistry<Value: Sendable>(_ edit: (inout LiveRegistry) -> Value) -> Value {
        registry.withLock { registry in
            let value: Value = edit(&registry)
            let namespaces: Set<String> = Set(registry.directories.keys)
            observed.withLock { $0 = namespaces }
            return value
        }
    }

    /// The store's writer calls this after each transaction.
    func notify(_ change: FeedUpdate) {
        guard observed.withLock({ !$0.isEmpty }) else { return }
        let scopes: Set<Scope> = change.touched.scopes
        if change.touched.areUnknown
            || scopes.contains(where: { Self.definitions.contains($0.namespace) })
        {
            return invalidate { Array($0.entries.keys) }
        }
        for namespace in scopes.lazy.map(\.namespace) where observes(namespace) {
            if pending.withLock({ $0.updateValue(true, forKey: namespace) }) == nil {
                updates.continuation.yield(namespace)
            }
        }
    }

    /// Keeps the observed namespaces current, each at its own pace, until the task is cancelled.
    func update(_ index: FieldIndex, on clock: any NodeClock) async {
        await withDiscardingTaskGroup { tasks in
            for await namespace in updates.stream {
                tasks.addTask { await self.update(namespace, with: index.updates, on: clock) }
            }
        }
    }

    private func update(_ namespace: String, with index: IndexUpdates, on clock: any NodeClock)
        async
    {
        while !Task.isCancelled, takeWrite(in: namespace) {
            let wakesBefore: Int = wakeCount.load(ordering: .relaxed)
            // A persistent error recurs in each subscriber's own query, and ends its stream.
            do { try await index.catchUp(namespace) } catch { indexReplaced(namespace) }
            if wakeCount.load(ordering: .relaxed) == wakesBefore {
                try? await clock.sleep(for: Self.pause)
            }
        }
    }

    /// After this returns false, the next write starts a new task.
    private func takeWrite(in namespace: String) -> Bool {
        pending.withLock { pending in
            let hasWrite: Bool = pending[namespace] == true
            pending[namespace] = hasWrite ? false : nil
            return hasWrite
        }
    }

    func observes(_ namespace: String) -> Bool { observed.withLock { $0.contains(namespace) } }

    func indexChanged(_ changes: [IndexChange], in namespace: String, matcher: RowMatcher) {
        // Subscribers take this lock too, so the matching works on a copy.
        let known: LiveRegistry = registry.withLock { $0 }
        var affected: [Int] = []
        var weights: [Int: Int] = [:]
        for change in changes {
            for id in known.directories[namespace]?.candidates(for: change) ?? [] {
                guard let shared = known.entries[id]?.shared else { continue }
                let weight: Int = weights[id, default: 0] + change.weight
                weights[id] = weight
                let isAffected: Bool = shared.invalidate { page in
                    // Beyond this cost of matching changes, rerunning the query is cheaper.
                    if weight > shared.footprint.weightMax { return true }
                    return shared.footprint.isAffected(
                        by: change, in: namespace, page: page, matcher: matcher)
                }
                if isAffected { affected.append(id) }
            }
        }
        wakeSubscribers(of: affected)
    }

    func indexReplaced(_ namespace: String) { invalidate { $0.directories[namespace]?.all ?? [] } }

    private func invalidate(_ select: (LiveRegistry) -> [Int]) {
        let known: LiveRegistry = registry.withLock { $0 }
        let ids: [Int] = select(known)
        for id in ids { known.entries[id]?.shared.invalidate() }
        wakeSubscribers(of: ids)
    }

    /// Rereads the registry, because a client may have subscribed since the caller copied it.
    private func wakeSubscribers(of ids: [Int]) {
        if ids.isEmpty { return }
        wakeCount.add(1, ordering: .relaxed)
        let known: LiveRegistry = registry.withLock { $0 }
        for id in ids { known.entries[id]?.shared.delivery.withLock { $0 }?.resultMayHaveChanged() }
    }
}
