// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshTrust

/// Finds writes that reached a dropped namespace after the drop, without waiting for the purger.
package struct LateWrites {
    private let store: StoreReader

    package init(_ store: StoreReader) { self.store = store }

    /// The first scope of a dropped namespace that has late writes. Only central servers keep them.
    package func firstScope(in namespace: String) throws -> Scope? {
        guard store.identity.certificate.ticket.isCentral,
            let name = SystemNamespaces.policyKey(of: namespace),
            let policies = try store.get(name.key, in: name.scope)
        else { return nil }
        let drop: PolicyDocument? = PolicyDocument.ordered(
            policies.versions.map(\.record.body), root: store.identity.root
        ).first
        let droppedAt: FeedPosition = store.permanentRecords.arrival(of: drop, among: policies)
        // Check only each log's last record: logs arrive in order, and whatever supersedes a late
        // write is late too.
        return try store.read { snapshot in
            try snapshot.scopes().filter { $0.namespace == namespace }.first { scope in
                try snapshot.heads(in: scope, limit: .max).contains { log, head in
                    try snapshot.liveRecords(of: log, after: max(head.frontier, 1) - 1, limit: 1)
                        .contains { $0.position > droppedAt }
                }
            }
        }
    }
}
