// SPDX-License-Identifier: Apache-2.0

package import MeshTrust

/// Names a *tunnel*, a byte stream inside a link, on one of the links that it crosses.
package struct TunnelID: Hashable, Comparable, Sendable {
    package let link: LinkID
    /// The end that opens a tunnel chooses its number.
    let number: UInt64
    /// Whether this server has opened it.
    package let isOutgoing: Bool

    package static func < (lhs: TunnelID, rhs: TunnelID) -> Bool {
        (lhs.link, lhs.number, lhs.isOutgoing ? 1 : 0)
            < (rhs.link, rhs.number, rhs.isOutgoing ? 1 : 0)
    }
}

/// What passes between the engine and its host at either end of a tunnel.
package enum TunnelEvent: Sendable {
    case bytes([UInt8])
    case closed
}

/// One end of a tunnel. The host runs an ordinary link on it, as on a TCP connection.
package struct TunnelEnd: Sendable {
    package let id: TunnelID
    /// The linked peer through which the tunnel runs.
    package let carrier: Certificate
}
