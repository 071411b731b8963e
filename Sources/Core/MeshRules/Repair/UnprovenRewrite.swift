// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Rewrites live records whose commit, and therefore whose proof of authorship, is corrupt.
///
/// Peers accept no record without that proof. Normally a peer resends the commit or the author
/// signs it again. If neither can, this server writes the records again as its own.
struct UnprovenRewrite {
    /// The most records that one transaction rewrites.
    static let batchSize = CommitHeader.recordsMax

    private let scopes: Set<Scope>
    /// Sites with an unreachable server that may know more.
    private let absentSites: Set<String>

    /// Returns nil if no record lacks its proof.
    init?(_ found: [KeptVersion], absentSites: Set<String>) {
        if found.isEmpty { return nil }
        scopes = Set(found.map(\.scope))
        self.absentSites = absentSites
    }

    /// Reads the policies, and rereads the records, which other jobs may have superseded.
    var needs: Needs {
        var needs = Needs()
        needs.unproven = Self.batchSize
        needs.keys = Set(scopes.compactMap { BuiltIn.policyKey(of: $0.namespace) })
        return needs
    }

    /// Removes the records that this node may write, and returns them to be written again.
    func finish(in work: inout Workspace, _ context: RuleContext) -> [Rewrite] {
        var rewrites: [Rewrite] = []
        for one in work.unproven where scopes.contains(one.scope) && !isAwaited(one.scope) {
            let (dot, merge) = (one.held.dot, one.held.merge)
            let policy = work.policies(of: one.scope.namespace, root: context.root).first {
                $0.policy.merge == merge && $0.policy.has(one.scope)
                    && $0.policy.admits(context.certificates, to: one.scope)
            }
            guard let policy else { continue }
            let log = LogName(scope: one.scope, author: dot.author)
            work.remove(log, dot.sequence)
            work.change(.filled(log, dot.sequence...dot.sequence))
            rewrites.append(
                Rewrite(
                    scope: one.scope, policy: policy.id, origin: dot, record: one.held.record,
                    merge: merge, isUnproven: true))
        }
        return rewrites
    }

    /// Whether an unreachable server may hold the proof, or may have superseded the record.
    private func isAwaited(_ scope: Scope) -> Bool {
        if case .site(let site) = scope.audience { return absentSites.contains(site) }
        return !absentSites.isEmpty
    }
}
