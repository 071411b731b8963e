// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshClient
import MeshCore
import MeshReplication

/// Predicts why the server would refuse to change a namespace's audience or merge kind.
///
/// The server checks only signed policies, and a preview signs nothing, so this type repeats the
/// rules of the server's `PolicyChange`. The server still makes the final decision.
struct PolicyObjections {
    let name: String
    let old: NamespacePolicy
    let new: NamespacePolicy

    func all(given scopes: NamespaceScopes, _ client: NodeClient) async throws -> [String] {
        let history: [NamespacePolicy] = try await client.namespaces().namespaces.compactMap {
            view in
            guard view.name == name,
                let audience = NamespacePolicy.AudienceRule(name: view.audience),
                let writers = NamespacePolicy.Writers(name: view.writers),
                let merge = MergeKind(name: view.merge)
            else { return nil }
            return NamespacePolicy(audience: audience, writers: writers, merge: merge)
        }
        var objections: [String] = []
        let stranded: Int = scopes.recordCount { harms($0, history: history) }
        if stranded > 0 {
            objections.append(
                "the new audience or merge kind would strand \(Console.count(stranded, "record")) of '\(name)'"
            )
        }
        let fleet: PeersView = try await client.quiet.peers()
        let sitesWrite: Bool = history.contains { $0.writers == .site || $0.writers == .any }
        let absent: [PeerView] = fleet.peers.filter {
            $0.state == .away && (sitesWrite || $0.role == "central")
        }
        if let gap = fleet.missing?.first {
            objections.append("every partition must check this change, but \(gap.message)")
        } else if let site = absent.map(\.site).min() {
            objections.append(
                "a server of site \(site) is unreachable and may hold records of '\(name)'")
        }
        return objections
    }

    /// Whether the new policy would hide a scope's records, or merge them by different rules.
    private func harms(_ scope: Scope, history: [NamespacePolicy]) -> Bool {
        guard new.has(scope) else { return old.has(scope) }
        let policies: [NamespacePolicy] = old.has(scope) ? [old] : history
        return policies.contains { $0.has(scope) && $0.merge != new.merge }
    }
}
