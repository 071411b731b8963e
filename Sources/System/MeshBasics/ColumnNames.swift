// SPDX-License-Identifier: Apache-2.0

/// Finds the columns of an SQL result by name.
///
/// Each name is packed into an integer, so a lookup does not allocate.
public struct ColumnNames: Sendable {
    private let keys: [UInt128]
    /// A search starts at the first column of its slot, whose index is capped at 255.
    private var starts: SIMD64<UInt8> = .zero

    /// Ignores case, as SQL does. A name that occurs twice matches neither column.
    public init(_ names: [String]) {
        let all: [UInt128] = names.map { $0.lowercased() }.map { Self.key($0, $0.utf8.count) }
        keys = all.map { all.firstIndex(of: $0) == all.lastIndex(of: $0) ? $0 : .max }
        for (index, key) in keys.enumerated().reversed() {
            starts[Self.slot(of: key)] = UInt8(clamping: index)
        }
    }

    /// Traps unless exactly one column has this name, of at most 15 bytes in lower case.
    ///
    /// The query must spell the name out, because the database chooses the names of `SELECT *`.
    @inlinable @inline(__always) public func index(of name: StaticString) -> Int {
        let key: UInt128 = Self.key(name.utf8Start, name.utf8CodeUnitCount)
        return index(of: name, key: key, slot: Self.slot(of: key))
    }

    @usableFromInline func index(of name: StaticString, key: UInt128, slot: Int) -> Int {
        let fits: Bool = name.utf8CodeUnitCount < MemoryLayout<UInt128>.size
        var index: Int = fits ? Int(starts[slot]) : keys.count
        while index < keys.count {
            if keys[index] == key { return index }
            index += 1
        }
        preconditionFailure("the query has no single column named \(name)")
    }

    /// Maps a key to one of the 64 slots by Fibonacci hashing.
    @inlinable @inline(__always) static func slot(of key: UInt128) -> Int {
        let folded = UInt64(truncatingIfNeeded: key ^ (key >> 64))
        return Int((folded &* 0x9E37_79B9_7F4A_7C15) >> 58)
    }

    /// This is inlined, so that the key of a literal becomes a constant.
    @inlinable @inline(__always) static func key(_ name: UnsafePointer<UInt8>, _ count: Int)
        -> UInt128
    {
        var key: UInt128 = 0
        withUnsafeMutableBytes(of: &key) {
            $0.copyMemory(from: UnsafeRawBufferPointer(start: name, count: min(count, $0.count)))
        }
        return key
    }
}
