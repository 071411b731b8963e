// SPDX-License-Identifier: Apache-2.0

internal import CSQLite

/// A parameter of a statement, or a column of a row.
public enum SQLValue: Hashable, Sendable {
    case int(Int64)
    case real(Double)
    case bytes([UInt8])
    /// A blob of four words in memory order, so that a hash or a key needs no allocation.
    case bytes32(UInt64, UInt64, UInt64, UInt64)
    case text([UInt8])
    case null

    /// Text in UTF-8.
    @inlinable public static func text(_ value: String) -> SQLValue { .text(Array(value.utf8)) }

    var byteCount: Int {
        switch self {
        case .int, .real, .null: 0
        case .bytes(let bytes), .text(let bytes): bytes.count
        case .bytes32: 32
        }
    }

    /// Copies the bytes to the start of `free`, which must last until the statement is reset.
    func bind(
        at index: Int32, of statement: OpaquePointer?, in free: inout UnsafeMutableRawBufferPointer
    ) -> Int32 {
        let start = free.baseAddress?.assumingMemoryBound(to: CChar.self)
        func put(_ bytes: UnsafeRawBufferPointer) -> Int32 {
            free.copyMemory(from: bytes)
            free = UnsafeMutableRawBufferPointer(rebasing: free[bytes.count...])
            // SQLite's limit on lengths is lower, so it rejects a clamped count.
            return Int32(clamping: bytes.count)
        }
        switch self {
        case .int(let number): return sqlite3_bind_int64(statement, index, number)
        case .real(let number): return sqlite3_bind_double(statement, index, number)
        case .bytes(let bytes):
            return sqlite3_bind_blob(statement, index, start, bytes.withUnsafeBytes(put), nil)
        case .bytes32(let first, let second, let third, let fourth):
            let count: Int32 = withUnsafeBytes(of: (first, second, third, fourth)) { put($0) }
            return sqlite3_bind_blob(statement, index, start, count, nil)
        case .text(let bytes):
            return sqlite3_bind_text(statement, index, start, bytes.withUnsafeBytes(put), nil)
        case .null: return sqlite3_bind_null(statement, index)
        }
    }
}
