// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The scopes for which anti-entropy on one link temporarily skips the descent, which is the
/// level-by-level comparison of Merkle trees.
///
/// A peer on an older release keeps records that this server has purged. Their trees never agree,
/// and every descent transfers those records again. Descents also repair corruption, so each pause
/// expires.
struct DescentPauses {
    static let length = Duration.seconds(6 * 3600)

    /// When each pause ends. There is at most one entry for each scope that the link shares.
    private var ends: [Scope: Instant] = [:]

    mutating func pause(_ scope: Scope, now: Instant) {
        if ends[scope] ?? now <= now { ends[scope] = now.advanced(by: Self.length) }
    }

    func scopes(at now: Instant) -> Set<Scope> { Set(ends.filter { now < $0.value }.keys) }
}
