// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Adapts the connect timeout, the TCP segment size and the order of addresses to earlier dials.
package struct DialHistory: Sendable {
    private struct Path {
        var timeouts = 0
        var connectTime = Duration.zero
        var segmentSize: Int?
        /// The addresses that have accepted a connection, the latest last.
        var used: [Address] = []
    }

    private static let addressesMax = 1024
    /// Fits an IPv4 MTU of 1,000 bytes, and so nearly every tunnel and mobile network.
    private static let reducedSegment: Int = 960
    /// Fits the 576 bytes that every IPv4 host accepts.
    private static let minimalSegment = 536

    private var paths: [Address: Path] = [:]

    package init() {}

    /// Returns the connect timeout, which cycles through multiples of `base` as dials time out.
    /// Staying at the longest would delay reconnection, because TCP backs off between SYNs.
    package func timeout(for address: Address, base: Duration) -> Duration {
        let path = paths[address] ?? Path()
        return max(base * [1, 2, 2, 4][path.timeouts % 4], min(path.connectTime * 2, base * 4))
    }

    /// The maximum segment size to announce, which limits both directions; nil for the default.
    /// A path beyond the LAN starts with reduced segments.
    package mutating func segmentSize(for address: Address, isOnLAN: Bool) -> Int? {
        if !isOnLAN { update(address) { $0.segmentSize = $0.segmentSize ?? Self.reducedSegment } }
        return paths[address]?.segmentSize
    }

    /// Puts the least recently used address first, so that repeated dials reach every server.
    package func ordered(_ targets: [Address], for address: Address) -> [Address] {
        let used: [Address] = paths[address]?.used ?? []
        return targets.filter { !used.contains($0) } + used.filter(targets.contains)
    }

    package mutating func timedOut(_ address: Address) { update(address) { $0.timeouts += 1 } }

    /// - Parameter target: the IP address that accepted it.
    package mutating func connected(_ address: Address, at target: Address, after time: Duration) {
        update(address) { path in
            path.timeouts = 0
            path.connectTime = time
            path.used = path.used.filter { $0 != target }.suffix(AddressCache.addressesMax)
            path.used.append(target)
        }
    }

    /// A connection timed out or was reset, as happens when a path silently drops large packets.
    ///
    /// An outage looks the same, so the costly minimal size is tried only after a short connection
    /// that carried almost nothing, and only for one connection at a time.
    package mutating func stalled(_ address: Address, after age: Duration, bytesDelivered: Int) {
        let carriedLittle = age < .seconds(180) && bytesDelivered < 8192
        update(address) { path in
            let isStillTooLarge = carriedLittle && path.segmentSize == Self.reducedSegment
            path.segmentSize = isStillTooLarge ? Self.minimalSegment : Self.reducedSegment
        }
    }

    private mutating func update(_ address: Address, _ change: (inout Path) -> Void) {
        if paths[address] == nil, paths.count >= Self.addressesMax { paths = [:] }
        change(&paths[address, default: Path()])
    }
}
