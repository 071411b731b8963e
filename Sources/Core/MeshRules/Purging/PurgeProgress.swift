// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// When a server last ran the two phases of retention for a scope: *listing* the obsolete records,
/// and *sweeping* the listed ones from its store. It is stored with the records.
package struct PurgeProgress: Hashable, Sendable {
    package struct Round: Hashable, Sendable {
        /// Milliseconds since 1970.
        fileprivate var at: UInt64 = 0
        /// Identifies the policies and purge lists on which the round was based.
        fileprivate var inputHash: [UInt8] = []

        package init() {}

        package init(at: UInt64, inputHash: [UInt8]) { (self.at, self.inputHash) = (at, inputHash) }

        /// The time until the next round. New input or a clock that went back makes it due.
        package func remaining(of interval: Duration, now: UInt64, inputHash: [UInt8]) -> Duration {
            guard inputHash == self.inputHash, now >= at else { return .zero }
            return max(.zero, interval - .milliseconds(now - at))
        }
    }

    /// The last round of listing, at a central server.
    package var listing = Round()
    /// The last complete sweep.
    package var sweep = Round()
    /// In a counter scope, the writers that had sent all their records at the round `listing`.
    package var syncedWriters: Set<NodeID> = []

    /// Unreadable progress makes both rounds due.
    package init(decoding bytes: [UInt8]?) {
        var reader = WireReader(bytes ?? [])
        listing = (try? Round(at: reader.u64(), inputHash: reader.short())) ?? Round()
        sweep = (try? Round(at: reader.u64(), inputHash: reader.short())) ?? Round()
        while let node: NodeID = try? reader.bytes32() { syncedWriters.insert(node) }
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        for round in [listing, sweep] {
            writer.u64(round.at)
            writer.short(round.inputHash)
        }
        return writer.bytes + syncedWriters.sorted().flatMap(\.array)
    }
}
