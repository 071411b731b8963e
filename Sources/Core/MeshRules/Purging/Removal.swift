// SPDX-License-Identifier: Apache-2.0

package import MeshReplication

/// Why a key lost its records although no client deleted it. The change feed reports this.
package enum Removal: String, Sendable {
    /// Its retention ended, or its namespace was dropped. Downstream archives may keep the key.
    case expired
    /// An operator erased it. Downstream archives have to delete the key too.
    case erased

    /// The cause of removals under a policy; nil if it lets no visible record expire.
    package init?(under document: PolicyDocument) {
        let expiresValues = document.retention != .forever && !document.policy.merge.supportsExpiry
        guard expiresValues || document.retention == .dropped else { return nil }
        self = .expired
    }
}
