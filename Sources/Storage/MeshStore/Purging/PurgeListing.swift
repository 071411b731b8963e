// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules

/// One round in which a central server extends a scope's purge lists, which name the records that
/// all replicas remove. It scans the logs, and a `PurgePlan` selects the records.
struct PurgeListing {
    let writer: StoreWriter
    let scope: Scope
    let rule: PurgeRule
    let lists: ScopePurgeLists
    let scan: ScopeScan
    let conditions: PurgeConditions

    /// Whether every author is revoked, has left or has just synced with this server, so that none
    /// of its records is still in transit.
    var isUpToDateWithAuthors: Bool { scan.logs.allSatisfy { isUpToDate($0.log.author.node) } }

    /// The writers of the scope of which that is true.
    var syncedWriters: Set<NodeID> { Set(scan.ends.keys.map(\.node)).filter(isUpToDate) }

    private func isUpToDate(_ node: NodeID) -> Bool {
        conditions.hasAllRecords(of: node, in: scope) || writer.reader.revoked.contains(node)
    }

    func addLogEntries(olderThan period: Duration) throws {
        var plan = ExpiryPlan(rule, period: period)
        try run(&plan)
    }

    /// - Returns: Whether tombstones were left for another round.
    func addTombstones(olderThan period: Duration) throws -> Bool {
        let keyEnd: KeyEnd = rule.retention.period == nil ? .expiry : .deletion
        return try addKeys(endedBy: keyEnd, olderThan: period, writers: syncedWriters)
    }

    /// - Parameter syncedBefore: The `syncedWriters` of the previous round. One proof is not
    ///   enough, because a server that has just returned is alive before it has sent its records.
    /// - Returns: Whether counters were left for another round.
    func addCounters(idleFor period: Duration, syncedBefore: Set<NodeID>) throws -> Bool {
        // A corrupt record could be a cell of any counter.
        if scan.logs.contains(where: { $0.head.firstCorrupt != nil }) { return true }
        let awaited: [UInt64] = conditions.awaitedHolders(isSynced: isUpToDate)
            .map { CounterCell.Transfer.shortID(of: $0) }
        return try addKeys(
            endedBy: .idleness(logEnds: scan.ends, awaited: Set(awaited)), olderThan: period,
            writers: syncedWriters.intersection(syncedBefore))
    }

    /// - Parameter writers: Only the keys that no other server has written are listed.
    private func addKeys(endedBy keyEnd: KeyEnd, olderThan period: Duration, writers: Set<NodeID>)
        throws -> Bool
    {
        let unreliableLogs = Set(
            scan.logs.filter { !$0.head.isIntact || !$0.head.hasFirstCommit }.map(\.log.author))
        var plan = TombstonePlan(
            rule, period: period, keyEnd: keyEnd, generations: scan.generations
        ) {
            writers.contains($0.node) && !unreliableLogs.contains($0)
        }
        return try run(&plan) && plan.isFull
    }

    func addAllRecords(droppedAt position: FeedPosition) throws {
        var plan = DropPlan(rule, droppedAt: position, conditions)
        try run(&plan)
    }

    /// Passes each log's rows to the plan, and writes its selection. Returns whether a list grew.
    @discardableResult
    private func run(_ plan: inout some PurgePlan) throws -> Bool {
        // This server deletes an old log once the log is empty. A stale peer may still have the
        // log's records, so the plan must cover deleted logs too. The loop takes each stored log
        // out of `removedLogEnds`, which leaves the deleted logs.
        var removedLogEnds = scan.endsOfOldLogs
        for (log, head) in scan.logs {
            removedLogEnds[log.author] = nil
            // The plan calls the innermost closure if it needs all live versions of a row's key.
            let isFinished = try scan.read(log, through: head.frontier) { page in
                try page.rows.allSatisfy { row in
                    try plan.add(row) {
                        try writer.reader.read {
                            try $0.state(of: KeyName(scope: scope, key: row.version.record.key))
                        }
                    }
                }
            }
            if isFinished { plan.advance(log.author, frontier: head.frontier) }
        }
        for (author, end) in removedLogEnds { plan.advance(author, frontier: end) }
        let requests = try lists.writes(
            adding: plan.additions, futureDated: DotSet(plan.futureDated),
            writtenCount: scan.writtenCount)
        try writer.purges.write(requests)
        return !requests.isEmpty
    }
}
