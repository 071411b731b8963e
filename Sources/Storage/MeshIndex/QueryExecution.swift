// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
package import MeshQuery
internal import MeshSQL
internal import MeshStore

extension FieldIndex {
    /// Runs a query against the index. This blocks on disk I/O.
    ///
    /// - Parameter timeout: how long to wait for an index that is being built.
    package func execute(_ query: Query, timeout: Duration = .seconds(1)) async throws -> ResultPage
    {
        var query = query
        if let text = query.text, TextSearch.words(of: text).isEmpty { query.text = nil }
        return try await translatingErrors(in: query.namespace) {
            try await runIndexed(query, timeout)
        }
    }

    /// Runs a query from an index if one fits, and otherwise scans records for one time slice.
    /// Scans share one thread. An index is read on the caller's thread, so that a slow indexed
    /// query does not hold up the scans.
    package func scan(_ query: Query) async throws -> ResultPage {
        guard query.join == nil, query.facets.isEmpty else {
            throw QueryError("facets and joins need an index, and cannot be combined with scan")
        }
        let declared: IndexDefinition? = try definition(of: query.namespace)
        // A confined query reads its whole prefix either way, and only a scan can warn about it.
        if query.confinement == nil, query.scan == .start, let declared,
            query.benefits(from: declared)
        {
            // Fall back to a scan while the index is being built.
            do {
                return try await execute(query, timeout: .milliseconds(100))
            } catch is IndexIncomplete {
            }
        }
        do {
            return try await CancellationFlag.observing { cancellation in
                try await Task(executorPreference: scanThread) { [self] in
                    try await translatingErrors(in: query.namespace) {
                        try runSlice(query, declared, within: .forQuery(until: cancellation))
                    }
                }.value
            }
        } catch let error as SQLError where error.primaryCode == SQLITE_FULL {
            throw QueryError(
                "the scan needs more than \(PageCandidates.bytesMax >> 20) MiB; lower the limit, or index its fields"
            )
        }
    }

    private func runSlice(_ query: Query, _ declared: IndexDefinition?, within budget: WorkBudget)
        throws -> ResultPage
    {
        // A request that was abandoned in the queue must not use up its scan's token.
        try budget.enforce {}
        var scan: RecordScan =
            try query.scan == .start
            ? RecordScan(query, declared: declared, in: store, cache: scans.newest, within: budget)
            : scans.take(resumedBy: query)
        try scan.runSlice(in: store, within: budget)
        var result: ResultPage = try scan.candidates.page(from: store, within: budget)
        if query.wantsTotal {
            result.total = scan.candidates.matchCount
            result.warn(ofDuplicates: scan.candidates.duplicateCount, in: query.namespace)
        }
        if !scan.isFinished { result.next = nil }
        result.scan = (scan.readCount, scan.isFinished ? nil : scans.pause(scan, of: query))
        return result
    }

    /// Brings the indexes that a query needs up to date, and waits briefly for any that are new.
    package func prepare(for query: Query) async throws {
        try query.check { try definition(of: $0) }
        for name in query.namespaces { _ = try await updates.prepare(name) }
    }

    /// Counts the kinds of values in each indexed field.
    package func statistics(of namespace: String) async throws -> FieldStatistics {
        try await statistics(of: updates.prepare(namespace))
    }

    func statistics(of spec: IndexSpec) async throws -> FieldStatistics {
        try await translatingErrors(in: spec.namespace) {
            try await read(spec) { index, db, _ in
                try index.tables.statistics(of: spec.namespace, db)
            }
        }
    }

    func duplicateCount(of spec: IndexSpec) async throws -> Int {
        try await translatingErrors(in: spec.namespace) {
            try await read(spec) { index, db, _ in try index.tables.duplicateCount(db) }
        }
    }

    /// Runs `body` on a snapshot of the index once a slot is free. It may be stopped and rerun.
    private func read<Value: Sendable>(
        _ spec: IndexSpec,
        _ body:
            @escaping @Sendable (IndexFollower.NamespaceIndex, Database, StepMeter) throws -> Value
    ) async throws -> Value {
        try await CancellationFlag.observing { cancellation in
            try await slots.run { [follower] allowance in
                let attempt: @Sendable () throws -> Value = {
                    let (index, database) = try follower.completeIndex(spec)
                    return try database.read { db in
                        let budget = WorkBudget.forQuery(until: cancellation, allowance: allowance)
                        return try StepMeter.measure(db, within: budget) { try body(index, db, $0) }
                    }
                }
                // An index in memory has one connection, which queries share with its updates.
                return try follower.path == nil ? await follower.queue.run(attempt) : attempt()
            }
        }
    }

    private func translatingErrors<T>(in namespace: String, _ body: () async throws -> T)
        async throws -> T
    {
        do { return try await body() } catch let error where isCorruption(error) {
            follower.discard()
            throw IndexIncomplete(namespace: namespace, count: 0)
        } catch let error as SQLError {
            let message = error.message
            let complexityErrors = [
                "parser stack", "Expression tree", "too many", "variable number", "LIKE or",
            ]
            switch error.primaryCode {
            case SQLITE_ERROR where complexityErrors.contains(where: message.hasPrefix):
                throw QueryError("the query is too complex (\(message)); use fewer conditions")
            // The definition was replaced, or the index discarded, after the tables were chosen.
            case SQLITE_ERROR where message.hasPrefix("no such table"),
                SQLITE_MISUSE where error == .closed:
                throw IndexIncomplete(namespace: namespace, count: 0)
            default: throw error
            }
        }
    }

    private func runIndexed(_ query: Query, _ timeout: Duration) async throws -> ResultPage {
        try query.check { try definition(of: $0) }
        let site: String? = if case .one(let name) = query.sites { name } else { nil }
        try store.repairs.requireComplete(namespaces: query.namespaces, site: site)
        let spec: IndexSpec = try await updates.prepare(query.namespace, timeout: timeout)
        var joinSpec: IndexSpec?
        if let join = query.join {
            joinSpec = try await updates.prepare(join.namespace, timeout: timeout)
        }
        let staleness: [FieldWarning] = follower.staleWarnings(for: query.namespaces)
        return try await read(spec) { [follower, store, joinSpec] index, db, meter in
            let joined: IndexTables? = try joinSpec.map(follower.completeIndex)?.index.tables
            let run = try QueryRun(query, index.tables, joined: joined, db: db, store: store)
            var result: ResultPage = try run.execute(meter)
            result.warnings += staleness
            // Build a composite index once queries have wasted enough work for lack of it.
            if let key: IndexKey = result.indexUse.flatMap(index.composites.note) {
                follower.build(key, in: query.namespace, for: index.composites)
            }
            return result
        }
    }
}
