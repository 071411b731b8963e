// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
package import MeshReplication
internal import MeshTrust

/// The namespaces that the mesh itself uses. Their policies are fixed, so no record changes them.
package enum SystemNamespaces {
    /// Returns nil for an application's namespace.
    package static func policy(of namespace: String) -> NamespacePolicy? {
        switch namespace {
        case NamespacePolicy.meshNamespace: .mesh
        case ContentSpecification.namespace, Inventory.namespace, Erasure.namespace: .content
        case PurgeList.namespace: .purgeLists
        case Revocation.namespace: .revocations
        case AppToken.namespace: .tokens
        case FleetChange.namespace, FleetChange.laterNamespace: .revocations
        case ContentSpecification.statusNamespace, Inquiry.namespace: .status
        case ContentSpecification.heartbeatNamespace: .fresh
        case NamespacePolicy.indexNamespace, NamespacePolicy.schemaNamespace,
            NamespacePolicy.statementNamespace:
            .indexes
        default: nil
        }
    }

    /// Objects to a grant for a reserved name that means nothing, and can never be a namespace.
    package static func objection(to grants: [AppGrant]) -> String? {
        let rights: [String] = ["_delegate", "_leases", "_operator", NamespacePolicy.sqlGrant]
        let unknown: String? = grants.map(\.namespace).first {
            $0.hasPrefix("_") && !rights.contains($0) && policy(of: $0) == nil
        }
        return unknown.map {
            "there is no permission '\($0)'; use a namespace, _content, _mesh, _statements, \(rights.joined(separator: ", "))"
        }
    }

    /// The key that stores a namespace's policies; nil for a system namespace.
    package static func policyKey(of namespace: String) -> KeyName? {
        guard policy(of: namespace) == nil,
            let key = try? NamespacePolicy.key(of: namespace)
        else { return nil }
        return KeyName(scope: NamespacePolicy.scope, key: key)
    }
}
