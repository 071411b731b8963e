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
    private static let batchBytes: Int = 320 << 10
    private static let spareRows: Int = 8

    private(set) var candidates: PageCandidates
    private(set) var readCount: Int = 0
    /// The remaining scopes. `cursor` is reading the first.
    private var scopes: ArraySlice<Scope>
    private var cursor: KeyCursor
    /// The key range to read in each later scope.
    private var range: KeyCursor
    private let stopsAtFullPage: Bool
    private var nextBatchKeys: Int
    /// What a scan for the newest records leaves in `cache` when it finishes.
    private var newest: NewestKeys?
    private let cache: NewestKeysCache

    init(
        _ query: Query, declared: IndexDefinition?, in store: StoreReader, cache: NewestKeysCache,
        within budget: WorkBudget
    ) throws {
        guard let policy = try store.policies.current(of: query.namespace) else {
            throw StoreError.refused(.unknownNamespace(query.namespace))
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
        let plan = try ScanPlan(query, declared: declared, audience: audience)
        candidates = try PageCandidates(for: query, plan: plan)
        let order: Query.Order = query.orders.first ?? Query.Order(.key)
        stopsAtFullPage = order.path == .key && !query.wantsTotal
        range = KeyCursor(
            prefix: query.condition.keyPrefix, descends: stopsAtFullPage && order.descends)
        if stopsAtFullPage, case .text(let key)? = query.page.cursor?.values.first {
            range.start(at: Array(key.utf8))
        }
        cursor = range
        // An unfiltered page needs the row of its cursor, its own rows and one more.
        nextBatchKeys = query.limit + 2
        self.cache = cache
        if plan.isNewestFirst { try readNewest(query, plan, in: store, within: budget) }
    }

    var isFinished: Bool { scopes.isEmpty }

    mutating func runSlice(in store: StoreReader, within budget: WorkBudget) throws {
        let deadline: ContinuousClock.Instant = .now + Self.sliceTime
        var keysLeft: Int = Self.sliceKeys
        while !isFinished, keysLeft > 0, ContinuousClock.now < deadline {
            let keys: Int = min(nextBatchKeys, keysLeft)
            try readBatch(of: keys, in: store, within: budget)
            keysLeft -= keys
            nextBatchKeys = min(2 * nextBatchKeys, Self.batchKeys)
        }
        if isFinished, let newest { cache.insert(newest) }
    }

    /// Finishes the scan at once if an earlier one has left the keys of the page.
    private mutating func readNewest(
        _ query: Query, _ plan: ScanPlan, in store: StoreReader, within budget: WorkBudget
    ) throws {
        let selection = NewestKeys.Selection(scopes: Set(scopes), prefix: query.condition.keyPrefix)
        newest = NewestKeys(of: query.namespace, selection, in: store)
        guard var known: NewestKeys = cache.take(selection), try known.catchUp(with: store) else {
            return
        }
        cache.insert(known)
        // The spare rows replace records that are deleted meanwhile.
        let count: Int = query.page.offset + query.limit + 1 + Self.spareRows
        guard let page = try known.keys(after: plan.start, count: count) else { return }
        let names: [KeyName] = Array(page.names)
        var states = KeyBatch(names, in: store)
        var batch: ScanBatch = candidates.newBatch()
        for name in names {
            if let state: KeyState = try states.next() { try batch.add(state, in: name.scope) }
        }
        for scope in scopes { try store.repairs.requireComplete(scope) }
        try candidates.add(batch, within: budget)
        guard let end: SortKey = candidates.end, page.last.covers(end) else {
            candidates = try PageCandidates(for: query, plan: plan)
            return
        }
        readCount = batch.keyCount
        scopes = []
        newest = nil
    }

    private mutating func readBatch(of keys: Int, in store: StoreReader, within budget: WorkBudget)
        throws
    {
        var progress = Progress(batch: candidates.newBatch(), cursor: cursor, keysLeft: keys)
        while let scope: Scope = scopes.first, progress.hasBudget {
            progress.cursor = cursor
            progress = try store.read(allOf: scope) { try progress.reading(scope, in: $0) }
            cursor = progress.cursor
            leaveFinishedScope()
        }
        readCount += progress.batch.keyCount
        newest?.add(progress.batch.writes)
        try candidates.add(progress.batch, within: budget)
        guard stopsAtFullPage, let last: [UInt8] = candidates.end?.key else { return }
        range.stop(after: last)
        cursor.stop(after: last)
        leaveFinishedScope()
    }

    private mutating func leaveFinishedScope() {
        guard cursor.isFinished else { return }
        scopes = scopes.dropFirst()
        cursor = range
    }

    /// A batch that is being read. Deleted keys and empty scopes count, so they cannot prolong it.
    private struct Progress {
        var batch: ScanBatch
        var cursor: KeyCursor
        var keysLeft: Int
        var bytesLeft: Int = RecordScan.batchBytes

        var hasBudget: Bool { keysLeft > 0 && bytesLeft > 0 }

        /// Returns a copy, because the store may repeat a failed read.
        func reading(_ scope: Scope, in snapshot: any RecordSnapshot) throws -> Progress {
            var next: Progress = self
            var moved: KeyCursor = cursor
            try moved.read(scope, in: snapshot) { rows in
                try next.batch.add(rows, in: scope)
                next.keysLeft -= 1
                next.bytesLeft -= rows.byteCount
                return next.hasBudget
            }
            next.cursor = moved
            next.keysLeft = min(next.keysLeft, keysLeft - 1)
            return next
        }
    }
}
