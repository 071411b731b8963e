// SPDX-License-Identifier: Apache-2.0

/// The grants `_operator:r`, to view, and `_operator:w`, to act.
///
/// They name a reserved namespace that holds no records, so a server that predates them stores and
/// replicates such a token but derives no permission from them.
enum OperatorGrant {
    static let namespace: String = "_operator"

    /// What either grant includes: health, content, and the status records of connectors.
    static let implied: [AppGrant] = [
        NamespacePolicy.meshNamespace, "_content", "meshbridge:r:status/",
    ].compactMap { AppGrant($0) }
}

extension AppToken {
    /// The strongest operator grant. One with a key prefix does not count, nor an invitation's.
    package var operatorRight: AppGrant.Right? {
        if isInvitation { return nil }
        return grants.lazy.filter { $0.covers(OperatorGrant.namespace, []) }.map(\.right).max()
    }
}
