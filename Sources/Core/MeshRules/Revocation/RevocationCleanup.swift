// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshTrust

/// Archives and removes the invalid records of revoked nodes.
///
/// A revocation gives each log a *cutoff*, the last valid sequence number. It may also refer to an
/// *inventory*, which lists the hashes of the valid commits. A commit is invalid if it extends past
/// the cutoff or is missing from the inventory.
///
/// `Restoration` revives overwritten values afterwards, so the order of removals does not matter.
struct RevocationCleanup {
    private enum Phase {
        /// Waits for the logs of the revoked nodes.
        case findingCutoffs
        /// Waits for the commits that straddle the new ends of the logs.
        case truncating([LogName: UInt64])
        case archiving(DiscardScan)
    }

    private let nodesWithRetiredKeys: Set<NodeID>
    private var phase = Phase.findingCutoffs
    /// The deletions, which are applied only after their records have been archived.
    private var removals: [StoreChange] = []
    let initialReads: ReadSet
    private(set) var removed: [(log: LogName, range: ClosedRange<UInt64>)] = []
    private(set) var truncatedLogs: Set<LogName> = []
    /// The nodes and scopes in which a log lost its first commit. That commit holds the *lineage*:
    /// the list of the node's earlier logs whose records this log may supersede.
    private(set) var changedLineages: Set<NodeLogsID> = []

    /// Returns nil if there is nothing to do.
    ///
    /// - Parameters:
    ///   - retired: Nodes whose enrolment keys were retired.
    ///   - withNewInventory: Logs of revoked nodes whose inventories have just arrived.
    init?(_ revocations: [Revocation], retired: Set<NodeID>, withNewInventory: Set<LogName>) {
        if revocations.isEmpty, retired.isEmpty, withNewInventory.isEmpty { return nil }
        var reads = ReadSet()
        reads.allLogsOfNodes = retired.union(revocations.map(\.node))
        reads.revokedCommits = withNewInventory
        for revocation in revocations {
            // `lists` names the parts of the inventory, and is empty if the log has no inventory.
            for cutoff in revocation.cutoffs where !cutoff.lists.isEmpty {
                let author = Author(node: revocation.node, generation: cutoff.generation)
                reads.revokedCommits.insert(LogName(scope: cutoff.scope, author: author))
            }
        }
        self.initialReads = reads
        self.nodesWithRetiredKeys = retired
    }

    /// Runs the current phase. Returns what the next one reads, or nil when the job is done.
    mutating func resume(_ context: RuleContext, in work: inout Workspace) -> ReadSet? {
        var scan: DiscardScan
        switch phase {
        case .findingCutoffs: return findCutoffs(in: &work)
        case .truncating(let newEnds):
            truncate(newEnds, in: &work)
            scan = DiscardScan(removed)
        case .archiving(let running):
            scan = running
            scan.resume(context, in: &work)
        }
        phase = .archiving(scan)
        if let reads = scan.reads { return reads }
        for removal in removals { work.change(removal) }
        return nil
    }

    private mutating func findCutoffs(in work: inout Workspace) -> ReadSet {
        var newEnds: [LogName: UInt64] = [:]
        for logs in work.allLogsOfNodes.values {
            // Documents with their own signature, such as releases, survive a revocation. But if
            // the node's enrolment key was retired, peers no longer accept the node's certificate.
            // In that case the log is removed anyway, and the documents are republished.
            for (log, frontier) in logs
            where !DocumentAdmission.holdsSignedDocuments(log.scope)
                || nodesWithRetiredKeys.contains(log.author.node)
            {
                if let end = work.revokedLogs.end(of: log.author, in: log.scope), frontier > end {
                    newEnds[log] = end
                }
            }
        }
        for (log, revoked) in work.revokedCommits { remove(revoked, of: log, &newEnds, in: &work) }
        var reads = ReadSet()
        for (log, end) in newEnds { reads.commits[log] = [(end + 1)...(end + 1)] }
        phase = .truncating(newEnds)
        return reads
    }

    /// Removes commits that the inventory omits, since they may be signed with a stolen key.
    private mutating func remove(
        _ revoked: RevokedCommits, of log: LogName, _ newEnds: inout [LogName: UInt64],
        in work: inout Workspace
    ) {
        // Some headers are stored on their own, as evidence of the log's length or of a fork.
        // Replace the stored headers with the subset that is still valid.
        if let evidence = revoked.validEvidence {
            work.change(.removeEvidence(log))
            if !evidence.isEmpty { work.change(.storeEvidence(log, evidence)) }
        }
        // `lastHeader` is set if the log's last commit is invalid. End the log before that commit.
        if let bad = revoked.lastHeader { newEnds[log] = min(bad.first - 1, newEnds[log] ?? .max) }
        for header in revoked.commits where header.last <= (newEnds[log] ?? .max) {
            // Peers accept no log without its first commit, so the entire log is refetched.
            if header.first == 1 {
                newEnds[log] = 0
                return
            }
            removals += header.range.map { .remove(log, $0) }
            removals.append(.removeCommit(log, first: header.first))
            removed.append((log, header.range))
        }
    }

    /// Truncates the logs. A commit that straddles a cutoff is removed entirely.
    private mutating func truncate(_ newEnds: [LogName: UInt64], in work: inout Workspace) {
        for (log, end) in newEnds.sorted(by: { $0.key < $1.key }) {
            let straddling = work.commits(of: log, overlapping: (end + 1)...(end + 1)).first
            let first = min(end + 1, straddling?.header.first ?? .max)
            removals.append(.truncateLog(log, from: first))
            if first == 1 {
                changedLineages.insert(NodeLogsID(scope: log.scope, node: log.author.node))
            }
            removed.append((log, first...Dot.sequenceMax))
        }
        truncatedLogs = Set(newEnds.keys)
    }
}
