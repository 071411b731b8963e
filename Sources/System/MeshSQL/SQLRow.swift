// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
public import MeshBasics

/// The current row of a statement, which is valid only inside the closure that receives it.
public struct SQLRow {
    let statement: OpaquePointer?
    @usableFromInline let names: ColumnNames

    /// The number of columns.
    public var count: Int32 { sqlite3_column_count(statement) }

    /// The column of a statement that selects just one.
    public var only: SQLColumn {
        precondition(count == 1, "the columns of this query must be read by name")
        return self[0]
    }

    /// Traps unless the statement selects exactly one column of this name.
    @inlinable public subscript(name: StaticString) -> SQLColumn {
        @inline(__always) get { self[Int32(names.index(of: name))] }
    }

    /// A column by position, for statements whose columns are known only at run time.
    public subscript(index: Int32) -> SQLColumn { SQLColumn(statement: statement, index: index) }
}

/// One column of an `SQLRow`. SQLite converts between types, so a corrupt row causes no trap.
public struct SQLColumn {
    let statement: OpaquePointer?
    let index: Int32

    /// Is 0 for NULL.
    public var int: Int64 { sqlite3_column_int64(statement, index) }

    /// Tells NULL from zero and from an empty value.
    public var isNull: Bool { sqlite3_column_type(statement, index) == SQLITE_NULL }

    /// Tells text from a blob of the same bytes, which SQLite does not consider equal.
    public var isText: Bool { sqlite3_column_type(statement, index) == SQLITE_TEXT }

    /// SQLite's own copy of a text or a blob, which is valid as long as the row.
    public var buffer: UnsafeRawBufferPointer {
        let start: UnsafeRawPointer? = sqlite3_column_blob(statement, index)
        return UnsafeRawBufferPointer(
            start: start, count: start == nil ? 0 : Int(sqlite3_column_bytes(statement, index)))
    }

    /// Is empty for NULL.
    public var bytes: [UInt8] { Array(buffer) }

    /// Replaces invalid UTF-8.
    public var text: String { String(decoding: buffer, as: UTF8.self) }

    /// The column in its stored type.
    public var value: SQLValue {
        switch sqlite3_column_type(statement, index) {
        case SQLITE_INTEGER: .int(int)
        case SQLITE_FLOAT: .real(sqlite3_column_double(statement, index))
        case SQLITE_TEXT: .text(bytes)
        case SQLITE_NULL: .null
        default: .bytes(bytes)
        }
    }
}
