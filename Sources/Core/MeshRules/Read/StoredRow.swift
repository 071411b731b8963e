// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// A stored record with its bytes, verified as it was read.
package struct StoredRow: Sendable {
    package let held: HeldVersion
    package let bytes: [UInt8]
    package let isLive: Bool
    /// When it arrived if it is live, and otherwise when it was superseded.
    package let position: FeedPosition

    package init(_ held: HeldVersion, bytes: [UInt8], isLive: Bool, position: FeedPosition) {
        (self.held, self.bytes, self.isLive, self.position) = (held, bytes, isLive, position)
    }

    package var sequence: UInt64 { held.dot.sequence }
    package var id: Digest { held.id }
}
