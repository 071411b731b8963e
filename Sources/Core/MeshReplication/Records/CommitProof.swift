// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// A Merkle proof that a subset of records belongs to a commit.
///
/// It has one hash for each maximal absent subtree, so records stay verifiable after others of
/// their commit have been dropped. The leaves are record hashes. The tree has the shape of RFC
/// 6962: the left subtree of `n` leaves has the largest power of two below `n`.
package struct CommitProof: Hashable, Sendable {
    /// Indexed by leaf.
    package private(set) var present: [Bool]
    /// Hashes of the largest absent subtrees, from left to right.
    package private(set) var absent: [Digest]

    package init(allPresent count: Int) {
        present = [Bool](repeating: true, count: count)
        absent = []
    }

    init(present: [Bool], absent: [Digest]) {
        self.present = present
        self.absent = absent
    }

    package var presentCount: Int { present.count(where: { $0 }) }

    package var presentOffsets: [Int] { present.indices.filter { present[$0] } }

    package var isEmpty: Bool { !present.contains(true) }

    package static func root(of leaves: [Digest]) -> Digest {
        CommitProof(allPresent: leaves.count).root(present: leaves) ?? .zero
    }

    static func join(_ left: Digest, _ right: Digest) -> Digest {
        var writer = WireWriter(reserving: 65)
        writer.u8(1)
        writer.append(left)
        writer.append(right)
        return Blake2b.hash(writer.bytes)
    }

    static func leftCount(of count: Int) -> Int {
        1 << (Int.bitWidth - 1 - (count - 1).leadingZeroBitCount)
    }

    /// Computes the root from the hashes of the present records and of the absent subtrees.
    ///
    /// - Returns: Nil if there are too few or too many of either.
    package func root(present leaves: [Digest]) -> Digest? {
        var leaves = leaves[...]
        var subtrees = absent[...]
        let presence = Presence(present)
        let hash = root(0, present.count, leaves: &leaves, subtrees: &subtrees, presence: presence)
        return leaves.isEmpty && subtrees.isEmpty ? hash : nil
    }

    private func root(
        _ low: Int, _ count: Int, leaves: inout ArraySlice<Digest>,
        subtrees: inout ArraySlice<Digest>, presence: Presence
    ) -> Digest? {
        if presence.isAbsent(low, count) { return subtrees.popFirst() }
        if count == 1 { return leaves.popFirst() }
        let left = Self.leftCount(of: count)
        guard let first = root(low, left, leaves: &leaves, subtrees: &subtrees, presence: presence),
            let second = root(
                low + left, count - left, leaves: &leaves, subtrees: &subtrees, presence: presence)
        else { return nil }
        return Self.join(first, second)
    }

    /// Tells in constant time whether all `count` leaves from leaf `low` onwards are absent.
    private struct Presence {
        /// Element `i` is the number of present leaves before leaf `i`.
        private var sums: [Int] = [0]

        init(_ present: [Bool]) {
            sums.reserveCapacity(present.count + 1)
            for leaf in present.indices { sums.append(sums[leaf] + (present[leaf] ? 1 : 0)) }
        }

        func isAbsent(_ low: Int, _ count: Int) -> Bool { sums[low + count] == sums[low] }
    }

    /// Returns the proof without some records.
    ///
    /// - Parameter dropped: The hashes of those records, by leaf. They must be present.
    package func dropping(_ dropped: [Int: Digest]) -> CommitProof {
        var result = CommitProof(present: present, absent: [])
        for offset in dropped.keys { result.present[offset] = false }
        var subtrees = absent[...]
        if let all = result.collect(
            0, present.count, presence: Presence(present), dropped: dropped, subtrees: &subtrees)
        {
            result.absent.append(all)
        }
        return result
    }

    /// Returns the subtree's hash if all its leaves are now absent. Otherwise adds the hashes of
    /// its absent parts to `absent` and returns nil.
    private mutating func collect(
        _ low: Int, _ count: Int, presence: Presence, dropped: [Int: Digest],
        subtrees: inout ArraySlice<Digest>
    ) -> Digest? {
        if presence.isAbsent(low, count) { return subtrees.popFirst() }
        if count == 1 { return dropped[low] }
        let left = Self.leftCount(of: count)
        let first = collect(low, left, presence: presence, dropped: dropped, subtrees: &subtrees)
        let insertionIndex = absent.count
        let second = collect(
            low + left, count - left, presence: presence, dropped: dropped, subtrees: &subtrees)
        switch (first, second) {
        case (let first?, let second?): return Self.join(first, second)
        case (let first?, nil): absent.insert(first, at: insertionIndex)
        case (nil, let second?): absent.append(second)
        case (nil, nil): break
        }
        return nil
    }

    /// The union of two proofs of the same commit, or nil if either is malformed.
    package func merging(_ other: CommitProof) -> CommitProof? {
        guard present.count == other.present.count else { return nil }
        var known = Subtrees()
        guard known.add(self), known.add(other) else { return nil }
        let union = zip(present, other.present).map { $0 || $1 }
        var result = CommitProof(present: union, absent: [])
        let isComplete: Bool = result.fill(0, union.count, presence: Presence(union), known: known)
        return isComplete ? result : nil
    }

    /// Copies the hashes of absent subtrees from `known`. Returns false if `known` lacks one.
    private mutating func fill(_ low: Int, _ count: Int, presence: Presence, known: Subtrees)
        -> Bool
    {
        if presence.isAbsent(low, count) {
            guard let hash = known.hashes[low..<(low + count)] else { return false }
            absent.append(hash)
            return true
        }
        if count == 1 { return true }
        let left = Self.leftCount(of: count)
        return fill(low, left, presence: presence, known: known)
            && fill(low + left, count - left, presence: presence, known: known)
    }

    /// The hashes of absent subtrees, by the leaves that they span.
    private struct Subtrees {
        var hashes: [Range<Int>: Digest] = [:]

        /// Returns false if the proof has too few or too many hashes.
        mutating func add(_ proof: CommitProof) -> Bool {
            var subtrees = proof.absent[...]
            let presence = Presence(proof.present)
            return add(0, proof.present.count, presence: presence, subtrees: &subtrees)
                && subtrees.isEmpty
        }

        private mutating func add(
            _ low: Int, _ count: Int, presence: Presence, subtrees: inout ArraySlice<Digest>
        ) -> Bool {
            if presence.isAbsent(low, count) {
                guard let hash = subtrees.popFirst() else { return false }
                hashes[low..<(low + count)] = hash
                return true
            }
            if count == 1 { return true }
            let left = CommitProof.leftCount(of: count)
            return add(low, left, presence: presence, subtrees: &subtrees)
                && add(low + left, count - left, presence: presence, subtrees: &subtrees)
        }
    }

    package func encode(to writer: inout WireWriter) {
        var bits = [UInt8](repeating: 0, count: (present.count + 7) / 8)
        for offset in presentOffsets { bits[offset / 8] |= 1 << UInt8(offset % 8) }
        writer.append(bits)
        writer.u16(UInt16(absent.count))
        for hash in absent { writer.append(hash) }
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        encode(to: &writer)
        return writer.bytes
    }

    /// Decodes the proof of a commit of `count` records; the number of hashes must fit the bitmap.
    package init(from reader: inout WireReader, count: Int) throws(WireError) {
        let bits = try reader.take((count + 7) / 8)
        present = (0..<count).map { bits[$0 / 8] >> UInt8($0 % 8) & 1 == 1 }
        if count % 8 != 0, let last = bits.last, last >> UInt8(count % 8) != 0 {
            throw .invalid("presence bitmap")
        }
        let hashCount = Int(try reader.u16())
        guard hashCount <= count else { throw .tooLong("proof", hashCount, limit: count) }
        absent = []
        for _ in 0..<hashCount { absent.append(try reader.bytes32()) }
        var known = Subtrees()
        guard known.add(self) else { throw .invalid("proof") }
    }

    package init(noneOf header: CommitHeader) {
        self.init(present: [Bool](repeating: false, count: header.count), absent: [header.root])
    }
}
