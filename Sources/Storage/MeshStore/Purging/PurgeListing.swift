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
    let lists: ScopeLists
    let scan: ScopeScan
    let evidence: PurgeEvidence

    /// Whether every author is revoked, has left or has just synced with this server, so that none
    /// of its records is still in transit.
    var isEveryAuthorSettled: Bool { scan.logs.allSatisfy { isSettled($0.log.author.node) } }

    private func isSettled(_ node: NodeID) -> Bool {
        evidence.settled.contains(node) || writer.reader.revoked.contains(node)
    }

    func listEntries(olderThan period: Duration) throws {
        var plan = ExpiryPlan(rule, period: period)
        try run(&plan)
    }

    /// - Returns: Whether tombstones were left for another round.
    func listTombstones(olderThan period: Duration) throws -> Bool {
        let broken = Set(
            scan.logs.filter { !$0.head.isIntact || !$0.head.hasFirstCommit }.map(\.log.author))
        var plan = TombstonePlan(rule, period: period, generations: scan.generations) {
            isSettled($0.node) && !broken.contains($0)
        }
        return try run(&plan) && plan.isFull
    }

    func listEverything(droppedAt position: FeedPosition) throws {
        var plan = DropPlan(rule, droppedAt: position, evidence)
        try run(&plan)
    }

    /// Passes each log's rows to the plan, and writes its selection. Returns whether a list grew.
    @discardableResult
    private func run(_ plan: inout some PurgePlan) throws -> Bool {
        // Old logs are deleted once they are empty, but a stale peer may still have their records,
        // so the plan must cover them too. The loop leaves only those logs in this dictionary.
        var forgotten = scan.summarised
        for (log, head) in scan.logs {
            forgotten[log.author] = nil
            // The plan calls the innermost closure if it needs all live versions of a row's key.
            let isFinished = try scan.read(log, through: head.frontier) { page in
                try page.rows.allSatisfy { row in
                    try plan.add(row) {
                        try writer.reader.read {
                            try $0.state(of: KeyName(scope: scope, key: row.held.record.key))
                        }
                    }
                }
            }
            if isFinished { plan.finish(log.author, frontier: head.frontier) }
        }
        for (author, end) in forgotten { plan.finish(author, frontier: end) }
        let requests = try lists.requests(
            adding: plan.additions, misdated: DotSet(plan.misdated), knownCount: scan.knownCount)
        try writer.purges.write(requests)
        return !requests.isEmpty
    }
}
