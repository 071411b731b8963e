// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Records that live here, though the commit that proved them has rotted.
///
/// No other server takes them without that proof. A server that has it sends it again; the author
/// signs again. Where neither is left, this server writes the records anew in its own name.
extension RecordTransaction {
    /// Records that are written anew at once, at most.
    static let unprovenMax = CommitHeader.recordsMax

    /// The records are known: whether this server may write there is looked up. They are read
    /// again, since the jobs beside this one may have replaced them.
    mutating func lookForPolicies(of found: [KeptVersion]) -> Step {
        var needs = Needs()
        needs.unproven = Self.unprovenMax
        for one in found {
            if let name = BuiltIn.policyKey(of: one.scope.namespace) { needs.keys.insert(name) }
        }
        return step(.rewritingUnproven(in: Set(found.map(\.scope))), needs)
    }

    /// Takes the records out, and has them written anew.
    mutating func rewriteUnproven(in scopes: Set<Scope>) -> Step {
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
        return afterJobs()
    }

    /// Whether a server is away that may have the proof, or have replaced the record since.
    private func isAwaited(_ scope: Scope) -> Bool {
        if case .site(let site) = scope.audience { return absentSites.contains(site) }
        return !absentSites.isEmpty
    }
}
