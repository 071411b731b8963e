// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// A stored record with its bytes, verified as it was read.
package struct StoredRow: Sendable {
    package let version: RecordVersion
    package let bytes: [UInt8]
    package let isLive: Bool
    /// When it arrived if it is live, and otherwise when it was superseded.
    package let position: FeedPosition

    package init(_ version: RecordVersion, bytes: [UInt8], isLive: Bool, position: FeedPosition) {
        (self.version, self.bytes, self.isLive, self.position) = (version, bytes, isLive, position)
    }

    package var sequence: UInt64 { version.dot.sequence }
    package var id: Digest { version.id }
}
