// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// What membership knows of partitions.
extension Membership {
    /// Sets the hash slot of a member's site and, for a partition's server, the slots it serves.
    package mutating func place(_ node: NodeID, slot: UInt16, serving: ClosedRange<UInt16>?) {
        table[node]?.slot = slot
        if let serving { table[node]?.served = serving }
    }

    /// Such a farewell is passed on by everyone, because it gives a range to another partition.
    func isRetiredCentre(_ member: Member) -> Bool {
        isPartitioned && member.isCentral && member.presence?.status == .left
    }
}
