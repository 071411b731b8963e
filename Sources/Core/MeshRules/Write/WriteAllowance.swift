// SPDX-License-Identifier: Apache-2.0

package import MeshReplication

/// What a token's grants allow for one write. Of several grants, the most generous one applies.
package enum WriteAllowance: Hashable, Sendable {
    /// The write must have this time to live, and may affect only the keys within `reach`.
    case allowed(AppGrant.Reach, ttlSeconds: UInt32?)
    /// The grants allow only this time to live, which the write exceeds or cannot have.
    case capped(RetentionPeriod)
    case denied

    /// - Parameter grants: Those that cover the write's key.
    package init(for write: Write, in merge: MergeKind, under grants: [AppGrant]) {
        let needed: AppGrant.Reach =
            switch write.effect {
            case .put: .newKeys
            case .patch, .delete: .ownKeys
            // A counter has no writer.
            case .increment: .allKeys
            }
        let usable: [AppGrant] = grants.filter { $0.reach >= needed }
        guard let longest = usable.max(by: { $0.ttlSecondsMax < $1.ttlSecondsMax }) else {
            self = .denied
            return
        }
        let isDelete: Bool = write.kind == .delete
        let ttl: UInt32? = isDelete ? nil : write.ttlSeconds ?? longest.ttlCap?.seconds
        let seconds: UInt32 = isDelete ? 0 : ttl ?? UInt32.max
        if let cap = longest.ttlCap, seconds > cap.seconds || !merge.supportsExpiry {
            self = .capped(cap)
            return
        }
        let reaches: [AppGrant.Reach] = usable.filter { $0.ttlSecondsMax >= seconds }.map(\.reach)
        self = .allowed(reaches.max() ?? needed, ttlSeconds: ttl)
    }
}
