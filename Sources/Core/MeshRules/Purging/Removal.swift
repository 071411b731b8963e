// SPDX-License-Identifier: Apache-2.0

package import MeshReplication

/// Why a key lost its records although no client deleted it.
package enum Removal: String, Sendable {
    /// Its retention ended, or its namespace was dropped. An archive keeps it.
    case expired
    /// An operator erased it. An archive has to delete it too.
    case erased

    /// The cause of removals under a policy; nil if it lets no visible record expire.
    package init?(under document: PolicyDocument) {
        let expiresEntries = document.retention != .forever && document.policy.merge == .log
        guard expiresEntries || document.retention == .dropped else { return nil }
        self = .expired
    }
}
