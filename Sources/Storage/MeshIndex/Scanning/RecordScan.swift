// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshQuery
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Evaluates a query without an index by reading its records, one scope after another. It runs in
/// slices of bounded work, between which it can be paused.
struct RecordScan: Sendable {
    private static let sliceTime: Duration = .milliseconds(250)
    private static let sliceKeys: Int = 10_000
    /// The limits on the records that are passed to `candidates` at once.
    private static let batchKeys: Int = 1024
    private static let batchBytes: Int = 256 << 10

    private(set) var candidates: PageCandidates
    private(set) var readCount: Int = 0
    /// The remaining scopes. `walk` is reading the first.
    private var scopes: ArraySlice<Scope>
    private var walk: KeyWalk
    /// The key range to read in each later scope.
    private var range: KeyWalk
    private let stopsAtFullPage: Bool
    private var nextBatchKeys: Int

    init(_ query: Query, declared: IndexDefinition?, in store: StoreReader) throws {
        guard let policy = try store.policies.current(of: query.namespace) else {
            throw StoreError.unknownNamespace(query.namespace)
        }
        let audience: String = IndexTables.audience(
            of: policy.scope(of: query.namespace, site: store.defaultSite))
        switch query.sites {
        case .one(let site): scopes = [policy.scope(of: query.namespace, site: site)]
        case .all:
            try store.repairs.requireComplete(namespace: query.namespace, site: nil)
            scopes = try store.scopes().filter {
                $0.namespace == query.namespace && IndexTables.audience(of: $0) == audience
            }[...]
        }
        candidates = try PageCandidates(for: query, declared: declared, audience: audience)
        let order: Query.Order = query.orders.first ?? Query.Order(.key)
        stopsAtFullPage = order.path == .key && !query.wantsTotal
        range = KeyWalk(
            prefix: query.condition.keyPrefix, descends: stopsAtFullPage && order.descends)
        if stopsAtFullPage, case .text(let key)? = query.page.cursor?.values.first {
            range.start(at: Array(key.utf8))
        }
        walk = range
        // An unfiltered page needs the row of its cursor, its own rows and one more.
        nextBatchKeys = query.limit + 2
    }

    var isFinished: Bool { scopes.isEmpty }

    mutating func runSlice(in store: StoreReader) throws {
        let deadline: ContinuousClock.Instant = .now + Self.sliceTime
        var keysLeft: Int = Self.sliceKeys
        repeat {
            let keys: Int = min(nextBatchKeys, keysLeft)
            try readBatch(of: keys, in: store)
            keysLeft -= keys
            nextBatchKeys = min(2 * nextBatchKeys, Self.batchKeys)
        } while !isFinished && keysLeft > 0 && ContinuousClock.now < deadline
    }

    private mutating func readBatch(of keys: Int, in store: StoreReader) throws {
        var budget = KeyWalk.Budget(keys: keys, bytes: Self.batchBytes)
        var records: [(scope: Scope, state: KeyState)] = []
        while let scope: Scope = scopes.first, !budget.isSpent {
            for state in try walk.read(scope, in: store, budget: &budget) {
                records.append((scope, state))
            }
            leaveFinishedScope()
        }
        readCount += records.count
        try candidates.add(records)
        guard stopsAtFullPage, let last: [UInt8] = candidates.lastKey else { return }
        range.stop(after: last)
        walk.stop(after: last)
        leaveFinishedScope()
    }

    private mutating func leaveFinishedScope() {
        if walk.isFinished { (scopes, walk) = (scopes.dropFirst(), range) }
    }
}
