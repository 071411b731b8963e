// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Adapts the connect timeout and the order of a name's addresses to earlier dials.
package struct DialHistory: Sendable {
    private struct Path {
        var timeouts = 0
        var connectTime = Duration.zero
        /// The addresses that have accepted a connection, the latest last.
        var used: [Address] = []
    }

    private static let addressesMax = 1024

    private var paths: [Address: Path] = [:]

    /// Knows no address.
    package init() {}

    /// Cycles through longer timeouts. Staying at the longest would delay reconnection after an
    /// outage, because TCP backs off between SYNs.
    package func timeout(for address: Address, base: Duration) -> Duration {
        let path = paths[address] ?? Path()
        return max(base * [1, 2, 2, 4][path.timeouts % 4], min(path.connectTime * 2, base * 4))
    }

    /// Puts the least recently used address first, so that repeated dials reach every server.
    package func ordered(_ targets: [Address], for address: Address) -> [Address] {
        let used: [Address] = paths[address]?.used ?? []
        return targets.filter { !used.contains($0) } + used.filter(targets.contains)
    }

    /// A connection attempt got no answer.
    package mutating func timedOut(_ address: Address) { update(address) { $0.timeouts += 1 } }

    /// A connection attempt succeeded.
    ///
    /// - Parameter target: the IP address that accepted it.
    package mutating func connected(_ address: Address, at target: Address, after time: Duration) {
        update(address) { path in
            path.timeouts = 0
            path.connectTime = time
            path.used = path.used.filter { $0 != target }.suffix(AddressCache.addressesMax)
            path.used.append(target)
        }
    }

    private mutating func update(_ address: Address, _ change: (inout Path) -> Void) {
        if paths[address] == nil, paths.count >= Self.addressesMax { paths = [:] }
        change(&paths[address, default: Path()])
    }
}
