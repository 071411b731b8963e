// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// A server's record in Lamport's mutual exclusion, on which restart turns and leases both rest.
///
/// A server acknowledges claims by raising its clock. Once every neighbour has acknowledged a
/// claim, its owner knows all earlier ones, because they are in the same records.
protocol LamportRecord {
    /// The highest claim that the server has seen. Its next claim will be higher.
    var clock: UInt32 { get set }
    var claimNumber: UInt32? { get }
}

extension LamportRecord {
    mutating func acknowledge(_ neighbours: [NodeID: Self]) {
        clock = neighbours.values.compactMap(\.claimNumber).reduce(clock, max)
    }

    /// Returns the number for a new claim.
    mutating func advanceClock(past neighbours: [NodeID: Self]) -> UInt32 {
        let highest: UInt32 = neighbours.values.map(\.clock).reduce(clock, max)
        clock = UInt32(clamping: UInt64(highest) + 1)
        return clock
    }

    /// The neighbours that have not seen this record's claim.
    func unaware(among neighbours: [NodeID: Self]) -> [NodeID: Self] {
        let number: UInt32 = claimNumber ?? 0
        return neighbours.filter { $0.value.clock < number }
    }

    /// The neighbours whose claims precede that of this record, which `own` wrote.
    func ahead(of own: NodeID, among neighbours: [NodeID: Self]) -> [NodeID: Self] {
        let number: UInt32 = claimNumber ?? 0
        return neighbours.filter { entry in
            guard let other: UInt32 = entry.value.claimNumber else { return false }
            return (other, entry.key) < (number, own)
        }
    }
}
