// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshTrust

/// The work that jobs leave for the later phases of their transaction, because it needs more reads.
///
/// Components only add to it. `RecordTransaction` takes one maintenance job after another from it.
///
/// A log's first commit holds its *lineage*: the node's earlier logs whose records it may
/// supersede. A *lineage summary* is a log without records that lists old logs, so they can be
/// dropped.
struct FollowUps {
    /// The requests that may have been applied twice.
    var retries: RetryRepair
    var forkLosses: ForkLosses = ForkLosses()
    /// The revocations that took effect in this transaction.
    private(set) var revocations: [Revocation] = []
    /// Whether the store has to reload the namespace policies.
    private(set) var touchesPolicies: Bool = false
    /// Whether records of revocations were removed with a commit that lost a fork.
    private(set) var hasLostRevocations: Bool = false

    /// The first sequence number of each of this node's commits that was found corrupt.
    private var corruptCommits: [LogName: Set<UInt64>] = [:]
    /// Nodes whose enrolment keys were retired.
    private var retiredNodes: Set<NodeID> = []
    /// Logs of revoked nodes whose inventory (list of valid commits) has arrived.
    private var inventoriedLogs: Set<LogName> = []
    /// Sequence numbers whose records no longer supersede others, after a fork or a revocation.
    private var voidedRanges: [LogName: ClosedRange<UInt64>] = [:]
    private var changedLineages: Set<LogFamilyID> = []
    private var truncatedLogs: Set<LogName> = []
    private var rewrites: [Rewrite] = []
    /// Logs that may now be empty and covered by a lineage summary.
    private var removalCandidates: Set<LogName> = []

    init(retries: RetryRepair = RetryRepair()) { self.retries = retries }

    // MARK: Adding work

    /// Acts on a record that became live, if it is a policy, an inventory list or a revocation.
    mutating func noteLive(
        _ record: Record, of scope: Scope, root: RootDocument, in work: inout Workspace
    ) {
        guard scope.isBuiltIn else { return }
        if scope == NamespacePolicy.scope { touchesPolicies = true }
        if scope.namespace == Inventory.namespace,
            let log = work.revoked.log(ofList: Inventory.name(of: record.body)),
            work.live(record.key, in: scope).count == 1
        {
            inventoriedLogs.insert(LogName(scope: log.scope, author: log.author))
        }
        guard scope == Revocation.scope,
            let revocation = try? Revocation(decoding: record.body, root: root)
        else { return }
        work.add(revocation)
        if revocation.isTrusted { revocations.append(revocation) }
    }

    mutating func enforce(_ new: [Revocation], retiring nodes: Set<NodeID>) {
        revocations += new
        retiredNodes.formUnion(nodes)
    }

    mutating func noteLostRevocations() { hasLostRevocations = true }

    mutating func resign(_ commits: [LogName: Set<UInt64>]) {
        corruptCommits.merge(commits) { $0.union($1) }
    }

    /// Queues the restoration of the records that `range` superseded. A log's ranges are merged.
    mutating func restoreRecords(supersededBy range: ClosedRange<UInt64>, of log: LogName) {
        let known: ClosedRange<UInt64> = voidedRanges[log] ?? range
        voidedRanges[log] =
            min(known.lowerBound, range.lowerBound)...max(known.upperBound, range.upperBound)
    }

    /// Notes that a node's lineage in a scope has changed, which may revive its superseded records.
    mutating func noteChangedLineage(of family: LogFamilyID) { changedLineages.insert(family) }

    mutating func noteFinished(_ cleanup: RevocationCleanup) {
        for (log, range) in cleanup.removed {
            restoreRecords(supersededBy: range, of: log)
            if log.scope == NamespacePolicy.scope { touchesPolicies = true }
        }
        changedLineages.formUnion(cleanup.changedLineages)
        truncatedLogs = cleanup.truncatedLogs
    }

    mutating func add(_ rewrite: Rewrite) { rewrites.append(rewrite) }

    mutating func removeIfEmpty(_ log: LogName) { removalCandidates.insert(log) }

    // MARK: Taking work

    func commitResigning(_ context: RuleContext) -> CommitResigning? {
        corruptCommits.isEmpty ? nil : CommitResigning(corruptCommits, context)
    }

    func revocationCleanup() -> RevocationCleanup? {
        RevocationCleanup(revocations, retired: retiredNodes, inventoried: inventoriedLogs)
    }

    var needsRestoration: Bool { !voidedRanges.isEmpty || !rewrites.isEmpty }

    /// The returned job also loads the keys of `rewrites`. Call `takeRewrites` when it is done.
    mutating func takeRestoration(_ context: RuleContext) -> Restoration {
        defer { (voidedRanges, changedLineages, truncatedLogs) = ([:], [], []) }
        return Restoration(
            removed: voidedRanges, changedLineages: changedLineages, truncated: truncatedLogs,
            rewrites: rewrites, context: context)
    }

    mutating func takeRewrites() -> [Rewrite] {
        defer { rewrites = [] }
        return rewrites
    }

    mutating func takeRetries() -> RetryRepair {
        defer { retries = RetryRepair() }
        return retries
    }

    mutating func takeLogRemoval() -> EmptyLogRemoval? {
        if removalCandidates.isEmpty { return nil }
        defer { removalCandidates = [] }
        return EmptyLogRemoval(candidates: removalCandidates)
    }
}

extension Workspace {
    /// Makes a commit the last of its log. A lineage summary may make the node's logs removable.
    mutating func moveHead(
        to header: CommitHeader, _ signature: Signature, in mesh: MeshID, followUps: inout FollowUps
    ) {
        let (log, node) = (header.log, header.author.node)
        set(log, head(log).ending(with: header, in: mesh), header: header, signature: signature)
        guard header.author.generation.isSummary else { return }
        for generation in family(LogFamilyID(scope: log.scope, node: node)).heads.all.keys {
            followUps.removeIfEmpty(
                LogName(scope: log.scope, author: Author(node: node, generation: generation)))
        }
    }
}
