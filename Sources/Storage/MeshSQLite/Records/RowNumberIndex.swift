// SPDX-License-Identifier: Apache-2.0

/// A hash table from names to row numbers that stores only a 32-bit hash of each name.
///
/// It takes 12 bytes a slot, with linear probing. The caller compares the name in the row.
struct RowNumberIndex {
    /// The hashes of the names. Zero marks a free slot.
    private var hashes: [UInt32]
    private var numbers: [Int64]
    private var count: Int = 0

    /// Leaves room for a quarter more than `count` entries.
    init(count: Int) {
        let slots: Int = 64 + count * 8 / 5
        hashes = [UInt32](repeating: 0, count: slots)
        numbers = [Int64](repeating: 0, count: slots)
    }

    /// `Hasher` has a random seed, so clients and peers cannot choose names that collide.
    static func hash(_ name: UnsafeRawBufferPointer) -> UInt32 {
        var hasher = Hasher()
        hasher.combine(bytes: name)
        return max(1, UInt32(truncatingIfNeeded: hasher.finalize()))
    }

    static func hash(_ name: String) -> UInt32 {
        var name: String = name
        return name.withUTF8 { hash(UnsafeRawBufferPointer($0)) }
    }

    /// The rows that may have a name.
    func candidates(for hash: UInt32) -> [Int64] {
        var (slot, found): (Int, [Int64]) = (home(of: hash), [])
        while hashes[slot] != 0 {
            if hashes[slot] == hash { found.append(numbers[slot]) }
            slot = next(after: slot)
        }
        return found
    }

    /// - Parameter exists: whether a row is still stored. A resize drops entries of deleted rows.
    mutating func insert(
        _ number: Int64, for hash: UInt32, replacing old: Int64? = nil, exists: (Int64) -> Bool
    ) {
        if count * 5 >= hashes.count * 4 {
            let remaining: Int = hashes.indices.count { hashes[$0] != 0 && exists(numbers[$0]) }
            var resized = RowNumberIndex(count: remaining)
            for slot in hashes.indices where hashes[slot] != 0 && exists(numbers[slot]) {
                resized.place(numbers[slot], for: hashes[slot], replacing: nil)
            }
            self = resized
        }
        place(number, for: hash, replacing: old)
    }

    private mutating func place(_ number: Int64, for hash: UInt32, replacing old: Int64?) {
        var slot: Int = home(of: hash)
        while hashes[slot] != 0, hashes[slot] != hash || numbers[slot] != old {
            slot = next(after: slot)
        }
        if hashes[slot] == 0 { count += 1 }
        (hashes[slot], numbers[slot]) = (hash, number)
    }

    private func home(of hash: UInt32) -> Int { Int((UInt64(hash) * UInt64(hashes.count)) >> 32) }

    private func next(after slot: Int) -> Int { slot + 1 == hashes.count ? 0 : slot + 1 }
}
