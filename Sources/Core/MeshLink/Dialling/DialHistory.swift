// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Adapts the connect timeout and the TCP segment size to what happened at an address before.
package struct DialHistory: Sendable {
    private struct Path {
        var timeouts = 0
        var connectTime = Duration.zero
        var segmentSize: Int?
    }

    private static let addressesMax = 1024
    /// Fits the minimum MTU of IPv6, and so nearly every tunnel.
    private static let reducedSegment = 1200
    /// Fits the 576 bytes that every IPv4 host accepts.
    private static let minimalSegment = 536

    private var paths: [Address: Path] = [:]

    /// Knows no address.
    package init() {}

    /// Cycles through longer timeouts. Staying at the longest would delay reconnection after an
    /// outage, because TCP backs off between SYNs.
    package func timeout(for address: Address, base: Duration) -> Duration {
        let path = paths[address] ?? Path()
        return max(base * [1, 2, 2, 4][path.timeouts % 4], min(path.connectTime * 2, base * 4))
    }

    /// The maximum segment size to announce, which limits both directions; nil for the default.
    package func segmentSize(for address: Address) -> Int? { paths[address]?.segmentSize }

    /// A connection attempt got no answer.
    package mutating func timedOut(_ address: Address) { update(address) { $0.timeouts += 1 } }

    /// A connection attempt succeeded.
    package mutating func connected(_ address: Address, after time: Duration) {
        update(address) { ($0.timeouts, $0.connectTime) = (0, time) }
    }

    /// A connection timed out or was reset, as happens when a path silently drops large packets.
    ///
    /// An outage looks the same, so the costly minimal size is tried only after a short connection
    /// that carried almost nothing, and only for one connection at a time.
    package mutating func stalled(_ address: Address, after age: Duration, bytesDelivered: Int) {
        let wasUseless = age < .seconds(180) && bytesDelivered < 8192
        update(address) { path in
            let isStillTooLarge = wasUseless && path.segmentSize == Self.reducedSegment
            path.segmentSize = isStillTooLarge ? Self.minimalSegment : Self.reducedSegment
        }
    }

    private mutating func update(_ address: Address, _ change: (inout Path) -> Void) {
        if paths[address] == nil, paths.count >= Self.addressesMax { paths = [:] }
        change(&paths[address, default: Path()])
    }
}
