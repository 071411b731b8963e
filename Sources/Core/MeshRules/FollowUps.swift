// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshTrust

/// The work that jobs leave for the later phases of their transaction, because it needs more reads.
///
/// For example, a job that stores a revocation has not loaded the revoked node's logs, so it only
/// queues the revocation here. After the jobs, `RecordTransaction` takes the queued work in turn.
/// Much of it results from a *fork*: an author has signed two commits with the same sequence
/// numbers, and the losing commit is removed.
struct FollowUps {
    /// The requests that may have been applied twice.
    var retries: RetryRepair
    /// Finds this node's records that a fork may have let others overwrite unseen, to archive them.
    var forkLosses: ForkLosses = ForkLosses()
    /// The revocations that took effect in this transaction.
    private(set) var revocations: [Revocation] = []
    private(set) var touchesPolicies: Bool = false
    /// Whether a losing commit was removed from the scope that stores revocations.
    private(set) var hasLostRevocations: Bool = false

    /// The first sequence number of each of this node's commits that was found corrupt.
    private var corruptCommits: [LogName: Set<UInt64>] = [:]
    /// Nodes whose certificates were all signed by retired keys, which voids their records.
    private var retiredNodes: Set<NodeID> = []
    /// Logs of revoked nodes whose inventory (list of valid commits) has arrived.
    private var logsWithNewInventory: Set<LogName> = []
    /// Sequence numbers whose records no longer supersede others, after a fork or a revocation.
    private var voidedRanges: [LogName: ClosedRange<UInt64>] = [:]
    /// Nodes for which a log's first commit was replaced or removed. That commit lets the log
    /// supersede records in the node's earlier logs. Without it, those may become live again.
    private var changedLineages: Set<NodeLogsID> = []
    /// Logs that a revocation has shortened, so that their heads must move back.
    private var truncatedLogs: Set<LogName> = []
    /// Records that this node must write again under new sequence numbers.
    private var rewrites: [Rewrite] = []
    /// Old logs that may have no records left, for `EmptyLogRemoval` to check.
    private var removalCandidates: Set<LogName> = []

    init(retries: RetryRepair = RetryRepair()) { self.retries = retries }

    /// Acts on a record that became live, if it is a policy, part of an inventory or a revocation.
    mutating func handleSystemRecord(
        _ record: Record, of scope: Scope, root: RootDocument, in work: inout Workspace
    ) {
        guard scope.isBuiltIn else { return }
        if scope == NamespacePolicy.scope { touchesPolicies = true }
        // An inventory's key is the hash of its content, so further versions are duplicates.
        if scope.namespace == Inventory.namespace,
            let log = work.revokedLogs.log(ofList: Inventory.name(of: record.body)),
            work.liveVersions(record.key, in: scope).count == 1
        {
            logsWithNewInventory.insert(LogName(scope: log.scope, author: log.author))
        }
        guard scope == Revocation.scope,
            let revocation = try? Revocation(decoding: record.body, root: root)
        else { return }
        work.add(revocation)
        if revocation.isTrusted { revocations.append(revocation) }
    }

    mutating func enforce(_ newRevocations: [Revocation], retiring nodes: Set<NodeID>) {
        revocations += newRevocations
        retiredNodes.formUnion(nodes)
    }

    mutating func markRevocationsLost() { hasLostRevocations = true }

    mutating func queueRebuild(_ commits: [LogName: Set<UInt64>]) {
        corruptCommits.merge(commits) { $0.union($1) }
    }

    /// Queues the restoration of the records that `range` superseded. A log's ranges are merged.
    mutating func restoreRecords(supersededBy range: ClosedRange<UInt64>, of log: LogName) {
        let queued: ClosedRange<UInt64> = voidedRanges[log] ?? range
        voidedRanges[log] =
            min(queued.lowerBound, range.lowerBound)...max(queued.upperBound, range.upperBound)
    }

    mutating func markLineageChanged(of nodeLogs: NodeLogsID) { changedLineages.insert(nodeLogs) }

    /// Queues the restoration of what a revoked node's removed records had superseded.
    mutating func queueRestoration(_ cleanup: RevocationCleanup) {
        for (log, range) in cleanup.removed {
            restoreRecords(supersededBy: range, of: log)
            if log.scope == NamespacePolicy.scope { touchesPolicies = true }
        }
        changedLineages.formUnion(cleanup.changedLineages)
        truncatedLogs = cleanup.truncatedLogs
    }

    mutating func add(_ rewrite: Rewrite) { rewrites.append(rewrite) }

    mutating func removeIfEmpty(_ log: LogName) { removalCandidates.insert(log) }

    func commitRebuilder(_ context: RuleContext) -> CommitRebuilder? {
        corruptCommits.isEmpty ? nil : CommitRebuilder(corruptCommits, context)
    }

    func revocationCleanup() -> RevocationCleanup? {
        RevocationCleanup(
            revocations, retired: retiredNodes, withNewInventory: logsWithNewInventory)
    }

    var needsRestoration: Bool { !voidedRanges.isEmpty || !rewrites.isEmpty }

    /// The returned job also loads the keys of `rewrites`. Call `takeRewrites` when it is done.
    mutating func takeRestoration(_ context: RuleContext) -> Restoration {
        defer { (voidedRanges, changedLineages, truncatedLogs) = ([:], [], []) }
        return Restoration(
            removed: voidedRanges, changedLineages: changedLineages, truncatedLogs: truncatedLogs,
            rewrites: rewrites, context: context)
    }

    mutating func takeRewrites() -> [Rewrite] { exchange(&rewrites, with: []) }

    mutating func takeRetries() -> RetryRepair { exchange(&retries, with: RetryRepair()) }

    mutating func takeLogRemoval() -> EmptyLogRemoval? {
        if removalCandidates.isEmpty { return nil }
        return EmptyLogRemoval(candidates: exchange(&removalCandidates, with: []))
    }
}

extension Workspace {
    /// Makes a commit the last of its log. If the commit is a summary, which lists old logs so that
    /// they can be deleted, all logs of its node become candidates for removal.
    mutating func moveHead(
        to header: CommitHeader, _ signature: Signature, in mesh: MeshID, followUps: inout FollowUps
    ) {
        let (log, node) = (header.log, header.author.node)
        setHead(log, head(log).ending(with: header, in: mesh), header: header, signature: signature)
        guard header.author.generation.isSummary else { return }
        for generation in nodeLogs(NodeLogsID(scope: log.scope, node: node)).heads.all.keys {
            followUps.removeIfEmpty(
                LogName(scope: log.scope, author: Author(node: node, generation: generation)))
        }
    }
}
