// SPDX-License-Identifier: Apache-2.0

package import MeshReplication
internal import MeshRules
internal import MeshTrust

/// The policy that applies to a namespace's new writes.
package struct CurrentPolicy: Sendable {
    package let policy: NamespacePolicy
    package let ackLevel: AckLevel
}

/// A current or earlier policy of a namespace.
package struct KnownPolicy: Sendable {
    package let namespace: String
    /// The ID by which commits refer to the policy.
    package let id: PolicyID
    package let document: PolicyDocument
    package let isCurrent: Bool

    package var policy: NamespacePolicy { document.policy }
}

/// The namespace policies that this node knows.
package struct PolicyCatalog: Sendable {
    let store: StoreReader

    package func current(of namespace: String) throws -> NamespacePolicy? {
        try cached(namespace)?.policy
    }

    /// The acknowledgement level of a namespace's writes that do not request one.
    package func defaultAckLevel(of namespace: String) throws -> AckLevel {
        try cached(namespace)?.ackLevel ?? .local
    }

    private func cached(_ namespace: String) throws -> CurrentPolicy? {
        if let builtIn = SystemNamespaces.policy(of: namespace) {
            return CurrentPolicy(policy: builtIn, ackLevel: .local)
        }
        let entry = store.caches.policies.lookUp(namespace, in: NamespacePolicy.scope)
        if let known = entry.value { return known }
        guard let document = try all(of: namespace).first?.document else { return nil }
        let current = CurrentPolicy(policy: document.policy, ackLevel: document.ackLevel)
        store.caches.policies.fill(entry, with: current, for: namespace, in: NamespacePolicy.scope)
        return current
    }

    /// Every known policy of a namespace, the current one first. Both sides of a network partition
    /// may have defined one, and records written under either remain valid.
    package func all(of namespace: String) throws -> [KnownPolicy] {
        guard let name = SystemNamespaces.policyKey(of: namespace) else { return [] }
        let versions: [StoredVersion] = try store.read { try $0.state(of: name) }?.versions ?? []
        // A namespace stays dropped even if the record that dropped it is lost.
        let drop: [[UInt8]] = store.purging.droppedNamespaces[namespace].map { [$0.encoded] } ?? []
        let documents = PolicyDocument.ordered(
            versions.map(\.record.body) + drop, root: store.identity.root)
        var seen: Set<PolicyID> = []
        return documents.compactMap { document in
            let id = document.policy.id(for: namespace, in: store.identity.root.meshID)
            let isFirst = seen.isEmpty
            guard seen.insert(id).inserted else { return nil }
            return KnownPolicy(namespace: namespace, id: id, document: document, isCurrent: isFirst)
        }
    }

    /// Every namespace known here with its policies, by name.
    package func all() throws -> [KnownPolicy] {
        let prefix = Array("namespaces/".utf8)
        let stored: [String] = try store.list(
            NamespacePolicy.scope, prefix: prefix, after: nil, limit: .max
        ).compactMap { NamespacePolicy.namespace(of: $0.key) }
        return try Set(stored).union(store.purging.droppedNamespaces.keys).sorted().flatMap {
            try all(of: $0)
        }
    }
}
