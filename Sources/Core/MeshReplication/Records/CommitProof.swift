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

    package static func root(of ids: [Digest]) -> Digest {
        CommitProof(allPresent: ids.count).root(present: ids) ?? .zero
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
    package func root(present ids: [Digest]) -> Digest? {
        var ids = ids[...]
        var hashes = absent[...]
        let prefixCounts = presentBefore()
        guard let root = root(0, present.count, ids: &ids, hashes: &hashes, before: prefixCounts)
        else { return nil }
        return ids.isEmpty && hashes.isEmpty ? root : nil
    }

    private func root(
        _ low: Int, _ count: Int, ids: inout ArraySlice<Digest>,
        hashes: inout ArraySlice<Digest>, before: [Int]
    ) -> Digest? {
        if before[low + count] == before[low] { return hashes.popFirst() }
        if count == 1 { return ids.popFirst() }
        let left = Self.leftCount(of: count)
        guard let first = root(low, left, ids: &ids, hashes: &hashes, before: before),
            let second = root(low + left, count - left, ids: &ids, hashes: &hashes, before: before)
        else { return nil }
        return Self.join(first, second)
    }

    /// Prefix sums: element `i` is the number of present leaves before leaf `i`.
    private func presentBefore() -> [Int] {
        var counts = [0]
        counts.reserveCapacity(present.count + 1)
        var sum = 0
        for isPresent in present {
            if isPresent { sum += 1 }
            counts.append(sum)
        }
        return counts
    }

    /// Returns the proof without some records.
    ///
    /// - Parameter dropped: The hashes of those records, by leaf. They must be present.
    package func dropping(_ dropped: [Int: Digest]) -> CommitProof {
        var result = CommitProof(present: present, absent: [])
        for offset in dropped.keys { result.present[offset] = false }
        var hashes = absent[...]
        if let all = result.collect(
            0, present.count, before: presentBefore(), dropped: dropped, hashes: &hashes)
        {
            result.absent.append(all)
        }
        return result
    }

    /// Returns the subtree's hash if all its leaves are now absent. Otherwise adds the hashes of
    /// its absent parts to `absent` and returns nil.
    private mutating func collect(
        _ low: Int, _ count: Int, before: [Int], dropped: [Int: Digest],
        hashes: inout ArraySlice<Digest>
    ) -> Digest? {
        if before[low + count] == before[low] { return hashes.popFirst() }
        if count == 1 { return dropped[low] }
        let left = Self.leftCount(of: count)
        let first = collect(low, left, before: before, dropped: dropped, hashes: &hashes)
        let insertionIndex = absent.count
        let second = collect(
            low + left, count - left, before: before, dropped: dropped, hashes: &hashes)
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
        let before = result.presentBefore()
        guard result.fill(0, union.count, before: before, known: known) else { return nil }
        return result
    }

    private mutating func fill(_ low: Int, _ count: Int, before: [Int], known: Subtrees) -> Bool {
        if before[low + count] == before[low] {
            guard let hash = known.hashes[Subtrees.Span(low: low, count: count)] else {
                return false
            }
            absent.append(hash)
            return true
        }
        if count == 1 { return true }
        let left = Self.leftCount(of: count)
        return fill(low, left, before: before, known: known)
            && fill(low + left, count - left, before: before, known: known)
    }

    /// The hashes of absent subtrees, by the leaves that they span.
    private struct Subtrees {
        struct Span: Hashable {
            let low: Int
            let count: Int
        }
        var hashes: [Span: Digest] = [:]

        mutating func add(_ proof: CommitProof) -> Bool {
            var rest = proof.absent[...]
            let before = proof.presentBefore()
            return add(0, proof.present.count, before: before, rest: &rest) && rest.isEmpty
        }

        private mutating func add(
            _ low: Int, _ count: Int, before: [Int], rest: inout ArraySlice<Digest>
        ) -> Bool {
            if before[low + count] == before[low] {
                guard let hash = rest.popFirst() else { return false }
                hashes[Span(low: low, count: count)] = hash
                return true
            }
            if count == 1 { return true }
            let left = CommitProof.leftCount(of: count)
            return add(low, left, before: before, rest: &rest)
                && add(low + left, count - left, before: before, rest: &rest)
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
}

extension CommitProof {
    package init(noneOf header: CommitHeader) {
        self.init(present: [Bool](repeating: false, count: header.count), absent: [header.root])
    }
}
