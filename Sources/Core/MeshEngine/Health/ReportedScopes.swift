// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshMembership

/// Chooses the record counts that a health report lists when it has no room for all.
///
/// The choice changes only when a count does, so an idle server repeats the same report.
struct ReportedScopes {
    private var changedAt: [Scope: Instant] = [:]

    mutating func observe(_ counts: [Scope: UInt64], after before: [Scope: UInt64], now: Instant) {
        changedAt = changedAt.filter { counts[$0.key] != nil }
        for (scope, count) in counts where before[scope] != count { changedAt[scope] = now }
    }

    /// Returns the built-in scopes that all servers share, the totals of `audiences`, and then the
    /// user scopes that changed last, which others are most likely to lack. Totals take at most
    /// half of the room, and those of groups come last.
    func select(
        from counts: [Scope: UInt64], totalling audiences: Set<Audience>, limit: Int
    ) -> [Scope: UInt64] {
        guard counts.count > limit else { return counts }
        let sums: [Scope: UInt64] = counts.audienceTotals
        let totals: [Scope] = audiences.sorted().prefix(limit / 2).map { Scope.total(of: $0) }
        let shared: [Scope] = counts.keys.filter { $0.isBuiltIn && $0.audience == .all }.sorted()
        let others: [Scope] = counts.keys.filter { !$0.isBuiltIn || $0.audience != .all }
        let ranked: [Scope] = shared + totals + others.sorted { precedes($0, $1) }
        var selected: [Scope: UInt64] = [:]
        for scope in ranked.prefix(limit) { selected[scope] = counts[scope] ?? sums[scope] ?? 0 }
        return selected
    }

    private func precedes(_ lhs: Scope, _ rhs: Scope) -> Bool {
        if lhs.isBuiltIn != rhs.isBuiltIn { return rhs.isBuiltIn }
        guard let left = changedAt[lhs], let right = changedAt[rhs], left != right else {
            return lhs < rhs
        }
        return left > right
    }
}
