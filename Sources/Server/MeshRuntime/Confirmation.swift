// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// Which servers are known to have stored all that a request wrote or relied on.
package struct Confirmation: Sendable {
    /// This server comes first.
    package let holders: [NodeID]
    package let isMet: Bool
    /// Nil if the level is met.
    package let pending: PendingRequest?
}
