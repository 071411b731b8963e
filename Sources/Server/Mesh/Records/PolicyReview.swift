// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshMembership
internal import MeshReplication
internal import MeshStore

/// Refuses a new namespace policy that would make existing records invisible or unwritable in any
/// shard of the centre. It reads the database.
struct PolicyReview: Sendable {
    let shards: ShardService

    private var store: StoreReader { shards.sources.store }

    /// - Throws: the objection of any shard, or a problem if one that might object is down.
    func check(_ document: PolicyDocument) async throws {
        guard let change = try change(to: document) else { return }
        try await shards.waitForMap()
        if let objection = try await objections(to: change, of: document.namespace).first {
            throw MeshError(.policyConflict, objection)
        }
        guard change.isStructural, shards.needsOtherShards else { return }
        let request: String = Hex.encode(document.encoded)
        let (replies, missing) = await shards.gather { shard -> [String] in
            if shard == shards.localShard { return [] }
            return try await shards.request(.policy, request, at: shard)
        }
        if let objection = replies.values.joined().min() {
            throw MeshError(.policyConflict, objection)
        }
        if let gap = missing.first {
            throw MeshError(
                .partitionUnavailable,
                "cannot check which records of '\(document.namespace)' this change would hide or strand, because \(gap.message)"
            )
        }
    }

    /// Answers the `check` of another shard.
    ///
    /// - Parameter request: the signed policy in hexadecimal.
    func objections(to request: String) async throws -> [String] {
        let document = try PolicyDocument(
            decoding: Hex.decode(request) ?? [], root: store.identity.root)
        guard let change = try change(to: document) else { return [] }
        return try await objections(to: change, of: document.namespace)
    }

    private func change(to document: PolicyDocument) throws -> PolicyChange? {
        let history: [NamespacePolicy] = try store.policies.all(of: document.namespace)
            .map(\.policy)
        return history.first.map {
            PolicyChange(current: $0, proposed: document.policy, history: history)
        }
    }

    /// The first objection of this shard, if it has any.
    private func objections(to change: PolicyChange, of name: String) async throws -> [String] {
        for scope in try store.scopes() where scope.namespace == name {
            guard let harm = change.harm(to: scope), try store.liveCount(in: scope) > 0 else {
                continue
            }
            return [
                "\(harm); create a namespace with another name, and copy them by export and import"
            ]
        }
        let absent: [Member] = await shards.sources.engine.snapshot().members.values.filter {
            change.mustWait(for: $0) && ($0.isCentral || shards.serves($0.site))
        }
        guard let site = absent.map(\.site).min() else { return [] }
        return [
            """
            a server of site \(site) is unreachable and may hold records of '\(name)' that \
            this change would hide or strand; try again when it is back, or use another name
            """
        ]
    }
}
