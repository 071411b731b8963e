// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Names the account in which a central server keeps the rights that it has *set aside*.
///
/// The account is an ordinary receiver of transfers, and its server draws on it with a
/// `RightsClaim`. No server has its ID, so nothing that moves a server's own rights touches it,
/// even in releases that know no reserves. See the article `CounterFormat`.
package enum RightsReserve {
    private static let marker: UInt64 = 0xffff_ffff << 32

    package static func account(of node: NodeID) -> UInt64 {
        marker | (CounterCell.Transfer.shortID(of: node) >> 32)
    }

    static func isAccount(_ shortID: UInt64) -> Bool { shortID >= marker }
}

/// The part of a counter's rights from which a write takes what it needs.
package enum RightsPool: Sendable {
    case unreserved
    case reserved
    case all
}
