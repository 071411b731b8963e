// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Passes the counter rights of a site's former servers to one of its present servers.
///
/// The successor is the server with the oldest ticket. Adding a server does not change it, so
/// servers agree on it without coordination. When it goes too, its balance passes on with the rest.
package struct RightsSuccession: Hashable, Sendable {
    private var former: Set<UInt64> = []
    private var successor: UInt64?

    /// Every server keeps its rights.
    package init() {}

    /// Chooses the successor.
    ///
    /// - Parameters:
    ///   - former: The site's servers that were replaced or revoked, or have left.
    ///   - present: Its other servers, reachable or not, with the serials of their tickets.
    package init(former: [NodeID], present: [(node: NodeID, serial: [UInt8])]) {
        let oldest = present.min { one, other in
            one.serial == other.serial
                ? one.node < other.node : one.serial.lexicographicallyPrecedes(other.serial)
        }
        guard let oldest, !former.isEmpty else { return }
        self.former = Set(former.map(CounterCell.Transfer.name))
        successor = CounterCell.Transfer.name(of: oldest.node)
    }

    /// The server that holds a server's rights, both abbreviated as in `CounterCell.Transfer`.
    func holder(of name: UInt64) -> UInt64 { former.contains(name) ? successor ?? name : name }
}
