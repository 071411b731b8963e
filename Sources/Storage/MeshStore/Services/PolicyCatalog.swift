// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshReplication
internal import MeshRules
internal import MeshTrust

/// What new writes of a namespace follow.
package struct CurrentPolicy: Sendable {
    /// The policy.
    package let policy: NamespacePolicy
    /// How durable a write is to be where its app does not say.
    package let acknowledged: AckLevel
}

/// A policy that is known of a namespace.
package struct KnownPolicy: Sendable {
    /// The namespace.
    package let namespace: String
    /// Its name in commits.
    package let id: PolicyID
    /// What an operator has signed.
    package let document: PolicyDocument
    /// Whether it is the one for new writes.
    package let isCurrent: Bool

    /// The policy.
    package var policy: NamespacePolicy { document.policy }
}

/// The namespace policies that this node knows.
package struct PolicyCatalog: Sendable {
    let store: StoreReader

    /// The policy of a namespace for new writes, if one is known here.
    package func current(of namespace: String) throws -> NamespacePolicy? {
        try cached(namespace)?.policy
    }

    /// The acknowledgement level of a namespace's writes that do not request one.
    package func defaultAckLevel(of namespace: String) throws -> AckLevel {
        try cached(namespace)?.acknowledged ?? .local
    }

    private func cached(_ namespace: String) throws -> CurrentPolicy? {
        if let builtIn = BuiltIn.policy(of: namespace) {
            return CurrentPolicy(policy: builtIn, acknowledged: .local)
        }
        let entry = store.caches.policies.lookUp(namespace, in: NamespacePolicy.scope)
        if let known = entry.value { return known }
        guard let document = try all(of: namespace).first?.document else { return nil }
        let current = CurrentPolicy(
            policy: document.policy, acknowledged: document.acknowledged)
        store.caches.policies.fill(entry, with: current, for: namespace, in: NamespacePolicy.scope)
        return current
    }

    /// Every policy that is known of a namespace, the current one first: two sides of a cut may
    /// have made one each, and what was written under either stands.
    package func all(of namespace: String) throws -> [KnownPolicy] {
        guard let name = BuiltIn.policyKey(of: namespace) else { return [] }
        let versions: [StoredVersion] = try store.read { try $0.state(of: name) }?.versions ?? []
        // A drop holds while its record is lost.
        let drop: [[UInt8]] = store.purging.drops[namespace].map { [$0.encoded] } ?? []
        let documents = PolicyDocument.ordered(
            versions.map(\.record.body) + drop, root: store.identity.root)
        var seen: Set<PolicyID> = []
        return documents.compactMap { document in
            let id = document.policy.id(for: namespace, in: store.identity.root.meshID)
            let isFirst = seen.isEmpty
            guard seen.insert(id).inserted else { return nil }
            return KnownPolicy(
                namespace: namespace, id: id, document: document, isCurrent: isFirst)
        }
    }

    /// Every namespace known here with its policies, by name.
    package func all() throws -> [KnownPolicy] {
        let prefix = Array("namespaces/".utf8)
        let stored: [String] = try store.list(
            NamespacePolicy.scope, prefix: prefix, after: nil, limit: .max
        ).compactMap { NamespacePolicy.namespace(of: $0.key) }
        return try Set(stored).union(store.purging.drops.keys).sorted().flatMap { try all(of: $0) }
    }
}
