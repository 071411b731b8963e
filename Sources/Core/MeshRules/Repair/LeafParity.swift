// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto
internal import MeshReplication

/// What the identities of a commit's records add up to, so that a lost one is found again.
///
/// A record whose row has rotted takes its identity with it, and without that hash nobody can prove
/// the records beside it to a server that lacks them. As in RAID, the exclusive-or of a group and
/// all of its other members give the missing one. Neighbours are in different groups, since one bad
/// page of the disk takes neighbours.
package struct LeafParity: Hashable, Sendable {
    /// Most groups: more than there are small records in a page of 4 KiB.
    package static let groupsMax = 32

    /// One sum for each group; none where the commit has one record, whose identity is its root.
    private var sums: [Bytes32]

    /// The sums of a commit of `count` records, none of which is counted yet.
    private init(count: Int) {
        sums = [Bytes32](repeating: .zero, count: count < 2 ? 0 : min(count, Self.groupsMax))
    }

    /// Adds up the first records of a commit, or none.
    package init(of ids: [Digest], count: Int) {
        self.init(count: count)
        for (offset, id) in ids.enumerated() { toggle(id, at: offset) }
    }

    /// Adds up the records that are held of a commit.
    init(of rows: [UInt64: HeldCommit.Row], _ proof: CommitProof, from first: UInt64) {
        self.init(count: proof.present.count)
        for offset in proof.presentOffsets {
            if let row = rows[first + UInt64(offset)] { toggle(row.id, at: offset) }
        }
    }

    /// Takes what was stored; nil if it is not of a commit of `count` records.
    package init?(stored bytes: [UInt8], count: Int) {
        self.init(count: count)
        guard bytes.count == sums.count * 32 else { return nil }
        for group in sums.indices {
            guard let sum = Bytes32(bytes[group * 32..<(group + 1) * 32]) else { return nil }
            sums[group] = sum
        }
    }

    /// The sums, one after another.
    package var stored: [UInt8] { sums.flatMap(\.array) }

    /// Counts a record, or counts it no more.
    mutating func toggle(_ id: Digest, at offset: Int) {
        if sums.isEmpty { return }
        sums[offset % sums.count] = sums[offset % sums.count] ^ id.bytes
    }

    /// The same without some records.
    func dropping(_ dropped: [Int: Digest]) -> LeafParity {
        var rest = self
        for (offset, id) in dropped { rest.toggle(id, at: offset) }
        return rest
    }

    /// Finds the one identity that each group lacks; where one lacks more, what it finds is wrong.
    ///
    /// - Parameters:
    ///   - offsets: the leaves whose records are counted.
    ///   - known: the identities that can be believed, by leaf.
    func ids(of offsets: [Int], known: [Int: Digest]) -> [Int: Digest] {
        let rest = dropping(known)
        var ids = known
        for offset in offsets where known[offset] == nil && !sums.isEmpty {
            ids[offset] = Digest(rest.sums[offset % sums.count])
        }
        return ids
    }
}
