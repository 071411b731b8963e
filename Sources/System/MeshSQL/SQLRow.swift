// SPDX-License-Identifier: Apache-2.0

internal import CSQLite

/// The current row of a statement, which is valid only inside the closure that receives it.
///
/// SQLite converts a column of another type, so a corrupt row causes no trap.
public struct SQLRow {
    let statement: OpaquePointer?

    /// The number of columns.
    public var count: Int32 { sqlite3_column_count(statement) }

    /// Returns 0 for NULL.
    public func int(_ column: Int32) -> Int64 { sqlite3_column_int64(statement, column) }

    /// Tells NULL from zero and from an empty value.
    public func isNull(_ column: Int32) -> Bool {
        sqlite3_column_type(statement, column) == SQLITE_NULL
    }

    /// Tells text from a blob of the same bytes, which SQLite does not consider equal.
    public func isText(_ column: Int32) -> Bool {
        sqlite3_column_type(statement, column) == SQLITE_TEXT
    }

    /// SQLite's own copy of a text or a blob, which is valid as long as the row.
    public func buffer(_ column: Int32) -> UnsafeRawBufferPointer {
        let start: UnsafeRawPointer? = sqlite3_column_blob(statement, column)
        return UnsafeRawBufferPointer(
            start: start, count: start == nil ? 0 : Int(sqlite3_column_bytes(statement, column)))
    }

    /// Returns no bytes for NULL.
    public func bytes(_ column: Int32) -> [UInt8] { Array(buffer(column)) }

    /// Replaces invalid UTF-8.
    public func text(_ column: Int32) -> String { String(decoding: buffer(column), as: UTF8.self) }

    /// The column in its stored type.
    public func value(_ column: Int32) -> SQLValue {
        switch sqlite3_column_type(statement, column) {
        case SQLITE_INTEGER: .int(int(column))
        case SQLITE_FLOAT: .real(sqlite3_column_double(statement, column))
        case SQLITE_TEXT: .text(bytes(column))
        case SQLITE_NULL: .null
        default: .bytes(bytes(column))
        }
    }
}
