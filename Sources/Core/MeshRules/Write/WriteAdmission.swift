// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshTrust

/// Refuses writes that peers would reject, so that they are never acknowledged.
struct WriteAdmission {
    private let context: RuleContext

    init(_ context: RuleContext) { self.context = context }

    func admit(
        _ writes: [Write], to scope: Scope, in work: inout Workspace
    ) throws(WriteRefusal) -> Workspace.IdentifiedPolicy {
        let isRevoked: Bool =
            work.revokedLogs.contains(context.node)
            || (context.certificates.first.map { work.revokedLogs.contains($0.ticket) } ?? false)
        guard !isRevoked || DocumentAdmission.holdsSignedDocuments(scope) else { throw .revoked }
        if let write = writes.first(where: { $0.body.count > Record.bodyBytesMax }) {
            throw .limit(
                "'\(write.key)' has \(write.body.count) bytes; the limit is \(Record.bodyBytesMax)")
        }
        let isSystemScope: Bool = scope.isBuiltIn
        for write in writes where isSystemScope {
            do throws(Refusal) {
                try DocumentAdmission.validate(
                    write.kind, write.key, body: write.body, in: scope, root: context.root)
            } catch { throw .limit("'\(write.key)' is not a correctly signed document") }
        }
        guard let policy = work.policies(of: scope.namespace, root: context.root).first else {
            throw .unknownNamespace(scope.namespace)
        }
        let isGranted: Bool =
            policy.policy.has(scope) && policy.policy.admits(context.certificates, to: scope)
        let isWithdrawn: Bool =
            context.hasLeftGroupOf(scope) || context.droppedNamespaces[scope.namespace] != nil
        guard isGranted, !isWithdrawn else { throw .notGranted(scope) }
        return policy
    }

    /// The policy for a record that no client requested, or nil if this node may not write there.
    func policy(for scope: Scope, in work: inout Workspace) -> Workspace.IdentifiedPolicy? {
        // No client waits for the reason.
        try? admit([], to: scope, in: &work)
    }

    /// Requests what every write to a scope needs: the namespace's policy and this node's logs.
    static func addReads(of scope: Scope, at node: NodeID, to reads: inout ReadSet) {
        if let name = SystemNamespaces.policyKey(of: scope.namespace) { reads.keys.insert(name) }
        reads.logsByNode.insert(NodeLogsID(scope: scope, node: node))
    }
}
