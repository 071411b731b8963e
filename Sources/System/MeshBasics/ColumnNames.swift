// SPDX-License-Identifier: Apache-2.0

/// Finds the columns of an SQL result by name.
///
/// Each name is packed into an integer, so a lookup neither hashes nor allocates.
public struct ColumnNames: Sendable {
    private let keys: [UInt128]

    /// Ignores case, as SQL does. A name that occurs twice matches neither column.
    public init(_ names: [String]) {
        let all: [UInt128] = names.map { $0.lowercased() }.map { Self.key($0, $0.utf8.count) }
        keys = all.map { all.firstIndex(of: $0) == all.lastIndex(of: $0) ? $0 : .max }
    }

    /// Traps unless exactly one column has this name, of at most 15 bytes in lower case.
    ///
    /// The query must spell the name out, because the database chooses the names of `SELECT *`.
    @inlinable @inline(__always) public func index(of name: StaticString) -> Int {
        index(of: name, key: Self.key(name.utf8Start, name.utf8CodeUnitCount))
    }

    @usableFromInline func index(of name: StaticString, key: UInt128) -> Int {
        var index: Int = name.utf8CodeUnitCount < MemoryLayout<UInt128>.size ? 0 : keys.count
        while index < keys.count {
            if keys[index] == key { return index }
            index += 1
        }
        preconditionFailure("the query has no single column named \(name)")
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
