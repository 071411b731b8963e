// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
package import MeshReplication

/// The grants `_operator:r`, to view, and `_operator:w`, to act.
///
/// They name a reserved namespace that holds no records, so a server that predates them stores and
/// replicates such a token but derives no permission from them.
enum OperatorGrant {
    static let namespace = "_operator"

    /// What either grant includes: health, content, and the status records of connectors.
    static let implied: [AppGrant] = [
        NamespacePolicy.meshNamespace, ContentSpecification.namespace, "meshbridge:r:status/",
    ].compactMap { AppGrant($0) }
}

extension AppToken {
    /// The strongest operator grant. One with a key prefix does not count.
    var operatorRight: AppGrant.Right? {
        grants.lazy.filter { $0.covers(OperatorGrant.namespace, []) }.map(\.right).max()
    }

    /// Whether an application uses it, rather than a person at the console.
    package var isForApp: Bool { operatorRight == nil && SessionMark(of: self) == nil }

    var canWrite: Bool { grants.contains { $0.right != .read } }

    var effectiveGrants: [AppGrant] {
        operatorRight == nil ? grants : grants + OperatorGrant.implied
    }
}

extension Access {
    /// `write` may act and any other right may view. Loopback clients without a token have none.
    package var operatorRight: AppGrant.Right? {
        switch self {
        case .admin: .write
        case .token(let token): token.operatorRight
        case .local, .anonymous: nil
        }
    }
}
