// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication

/// XOR parity over the hashes of a commit's records, from which a lost hash can be recovered.
///
/// A corrupt row loses its hash, which is needed in the Merkle proof of the commit's other records.
/// As in RAID, a group's parity and its remaining members give the missing one. Adjacent records
/// are in different groups, because one bad disk page destroys adjacent rows.
package struct LeafParity: Hashable, Sendable {
    /// This exceeds the number of small records in a page of 4 KiB.
    package static let groupsMax = 32

    /// One for each group. A commit with one record needs none, since its root is that hash.
    private var parities: [Bytes32]

    private init(count: Int) {
        parities = [Bytes32](repeating: .zero, count: count < 2 ? 0 : min(count, Self.groupsMax))
    }

    /// - Parameter ids: The hashes of the first of the commit's `count` records; may be empty.
    package init(of ids: [Digest], count: Int) {
        self.init(count: count)
        for (offset, id) in ids.enumerated() { toggle(id, at: offset) }
    }

    /// Covers the records of a commit that are stored here.
    init(of rows: [UInt64: StoredCommit.Row], _ proof: CommitProof, from first: UInt64) {
        self.init(count: proof.present.count)
        for offset in proof.presentOffsets {
            if let row = rows[first + UInt64(offset)] { toggle(row.id, at: offset) }
        }
    }

    /// Returns nil if the length does not fit a commit of `count` records.
    package init?(stored bytes: [UInt8], count: Int) {
        self.init(count: count)
        guard bytes.count == parities.count * 32 else { return nil }
        for group in parities.indices {
            guard let parity = Bytes32(bytes[group * 32..<(group + 1) * 32]) else { return nil }
            parities[group] = parity
        }
    }

    package var stored: [UInt8] { parities.flatMap(\.array) }

    /// Adds a hash to its group, or removes it again.
    mutating func toggle(_ id: Digest, at offset: Int) {
        if parities.isEmpty { return }
        parities[offset % parities.count] = parities[offset % parities.count] ^ id.bytes
    }

    func dropping(_ dropped: [Int: Digest]) -> LeafParity {
        var rest = self
        for (offset, id) in dropped { rest.toggle(id, at: offset) }
        return rest
    }

    /// Recovers one missing hash per group. If a group lacks several, the result is wrong.
    ///
    /// - Parameters:
    ///   - offsets: The records that the parity covers.
    ///   - known: The trusted hashes, by offset.
    func ids(of offsets: [Int], known: [Int: Digest]) -> [Int: Digest] {
        let rest = dropping(known)
        var ids = known
        for offset in offsets where known[offset] == nil && !parities.isEmpty {
            ids[offset] = Digest(rest.parities[offset % parities.count])
        }
        return ids
    }
}
