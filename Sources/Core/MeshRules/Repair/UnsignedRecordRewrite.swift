// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Rewrites live records that are *unsigned*, because their signed commit is corrupt.
///
/// Peers accept no record without its commit. Normally a peer resends the commit or the author
/// signs it again. If neither can, this server writes the records again as its own.
struct UnsignedRecordRewrite {
    /// The most records that one transaction rewrites.
    static let batchSize = CommitHeader.recordsMax

    private let scopes: Set<Scope>
    private let absentSites: Set<String>

    init?(_ records: [ScopedVersion], absentSites: Set<String>) {
        if records.isEmpty { return nil }
        scopes = Set(records.map(\.scope))
        self.absentSites = absentSites
    }

    /// Reads the policies, and rereads the records, which other jobs may have superseded.
    var reads: ReadSet {
        var reads = ReadSet()
        reads.unsignedRecordsMax = Self.batchSize
        reads.keys = Set(scopes.compactMap { SystemNamespaces.policyKey(of: $0.namespace) })
        return reads
    }

    /// Removes the records that this node may write, and returns them to be written again.
    func finish(in work: inout Workspace, _ context: RuleContext) -> [Rewrite] {
        var rewrites: [Rewrite] = []
        for scoped in work.unsignedRecords
        where scopes.contains(scoped.scope) && !awaitsAbsentServer(scoped.scope) {
            let (dot, merge) = (scoped.version.dot, scoped.version.merge)
            let policy = work.policies(of: scoped.scope.namespace, root: context.root).first {
                $0.policy.merge == merge && $0.policy.has(scoped.scope)
                    && $0.policy.admits(context.certificates, to: scoped.scope)
            }
            guard let policy else { continue }
            work.remove(scoped.log, dot.sequence)
            work.change(.markRepaired(scoped.log, dot.sequence...dot.sequence))
            rewrites.append(
                Rewrite(
                    scope: scoped.scope, policy: policy.id, originalDot: dot,
                    record: scoped.version.record,
                    merge: merge, hasCorruptCommit: true))
        }
        return rewrites
    }

    /// Whether an unreachable server may have the commit, or may have superseded the record.
    private func awaitsAbsentServer(_ scope: Scope) -> Bool {
        if case .site(let site) = scope.audience { return absentSites.contains(site) }
        return !absentSites.isEmpty
    }
}
