// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The scopes whose digest trees are not descended on one link for now.
///
/// A peer that cannot purge keeps records that this server discards. Their trees never agree, and
/// every descent transfers those records again. Descents also repair corruption, so they resume.
struct DescentPauses {
    static let length = Duration.seconds(6 * 3600)

    /// The scopes that the link shares bound this.
    private var ends: [Scope: Instant] = [:]

    /// Begins a pause, unless one is under way.
    mutating func pause(_ scope: Scope, now: Instant) {
        if ends[scope] ?? now <= now { ends[scope] = now.advanced(by: Self.length) }
    }

    func scopes(at now: Instant) -> Set<Scope> { Set(ends.filter { now < $0.value }.keys) }
}
