// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// A report that has no room for every scope also lists *totals*: made-up scopes whose count is the
/// sum over all user scopes of one audience, whether they are listed or not.
extension Scope {
    private static let totalNamespace: String = "_total"
    /// Older servers would wait for ever for the records of a made-up scope of the audience `all`.
    private static let totalOfAll: Scope = Scope(namespace: "_total-all", audience: .group("all"))

    package static func total(of audience: Audience) -> Scope {
        audience == .all ? totalOfAll : Scope(namespace: totalNamespace, audience: audience)
    }

    /// The audience of which this is the total; nil for any other scope.
    package var totalledAudience: Audience? {
        if self == Self.totalOfAll { return .all }
        return namespace == Self.totalNamespace ? audience : nil
    }
}

extension [Scope: UInt64] {
    /// The total of each audience that has user scopes among these record counts.
    package var audienceTotals: [Scope: UInt64] {
        let parts = filter { !$0.key.isBuiltIn }.map {
            (Scope.total(of: $0.key.audience), $0.value)
        }
        return [Scope: UInt64](parts) { $0.saturatingAdd($1) }
    }
}
