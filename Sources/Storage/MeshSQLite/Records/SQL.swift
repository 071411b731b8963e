// SPDX-License-Identifier: Apache-2.0

internal import GRDB
internal import GRDBSQLite
internal import MeshCore
internal import MeshStore

/// A value for a statement.
enum SQLValue {
    case int(Int64)
    case bytes([UInt8])
    case bytes32(Bytes32)
    case text([UInt8])
    case null

    /// A number that is below 2^63 wherever it comes from: sequences, places, positions.
    static func sequence(_ value: UInt64) -> SQLValue { .int(Int64(clamping: value)) }
    static func fixed(_ value: some FixedBytes) -> SQLValue { .bytes32(value.bytes) }
    static func bits(_ value: UInt64) -> SQLValue { .int(Int64(bitPattern: value)) }
    static func text(_ value: String) -> SQLValue { .text(Array(value.utf8)) }
}

/// The current row of a statement; valid only inside the closure that gets it.
struct SQLRow {
    fileprivate let statement: OpaquePointer

    func int(_ column: Int32) -> Int64 { sqlite3_column_int64(statement, column) }

    func sequence(_ column: Int32) -> UInt64 { UInt64(clamping: int(column)) }

    func bits(_ column: Int32) -> UInt64 { UInt64(bitPattern: int(column)) }

    func isNull(_ column: Int32) -> Bool {
        sqlite3_column_type(statement, column) == SQLITE_NULL
    }

    /// Whether it is text to SQLite, which finds no text where the same bytes stand as a blob.
    func isText(_ column: Int32) -> Bool {
        sqlite3_column_type(statement, column) == SQLITE_TEXT
    }

    func bytes(_ column: Int32) -> [UInt8] {
        let count = Int(sqlite3_column_bytes(statement, column))
        guard count > 0, let base = sqlite3_column_blob(statement, column) else { return [] }
        return Array(UnsafeRawBufferPointer(start: base, count: count))
    }

    func fixed<Value: FixedBytes>(_ column: Int32) -> Value? {
        guard sqlite3_column_bytes(statement, column) == 32,
            let base = sqlite3_column_blob(statement, column)
        else { return nil }
        return Value(UnsafeRawBufferPointer(start: base, count: 32))
    }

    /// What stands in a column, whatever it is.
    func value(_ column: Int32) -> SQLValue {
        switch sqlite3_column_type(statement, column) {
        case SQLITE_INTEGER: .int(int(column))
        case SQLITE_TEXT: .text(bytes(column))
        case SQLITE_NULL: .null
        default: .bytes(bytes(column))
        }
    }

    func text(_ column: Int32) -> String { String(decoding: bytes(column), as: UTF8.self) }
}

/// Statements without boxing: the write path runs several for each record.
///
/// GRDB prepares and caches them for the connection; binding and stepping go straight to SQLite.
extension Database {
    /// One transaction. GRDB's own would be prepared anew each time, with a savepoint around it and
    /// settings before and after, which costs more than a short read itself.
    func transaction<T>(_ begin: String, _ body: () throws -> T) throws -> T {
        try run(begin)
        do {
            let result = try body()
            try run("COMMIT")
            return result
        } catch {
            // SQLite ends some transactions by itself.
            if sqlite3_get_autocommit(sqliteConnection) == 0 { try? run("ROLLBACK") }
            throw error
        }
    }

    func run(_ sql: String, _ values: SQLValue...) throws {
        try execute(sql, values) { _ in false }
    }

    func rows<T>(_ sql: String, _ values: SQLValue..., map: (SQLRow) throws -> T) throws -> [T] {
        var all: [T] = []
        try execute(sql, values) {
            all.append(try map($0))
            return true
        }
        return all
    }

    func first<T>(_ sql: String, _ values: SQLValue..., map: (SQLRow) throws -> T) throws -> T? {
        var found: T?
        try execute(sql, values) {
            found = try map($0)
            return false
        }
        return found
    }

    /// Visits rows until the closure says false.
    func each(_ sql: String, list values: [SQLValue] = [], visit: (SQLRow) throws -> Bool) throws {
        try execute(sql, values, visit: visit)
    }

    private func execute(
        _ sql: String, _ values: [SQLValue], visit: (SQLRow) throws -> Bool
    ) throws {
        let statement = try cachedStatement(sql: sql).sqliteStatement
        defer {
            sqlite3_reset(statement)
            sqlite3_clear_bindings(statement)
        }
        // SQLite would allocate a copy of each value. They share one piece of memory instead, with
        // a byte to spare, since a null pointer binds NULL.
        let byteCount = values.reduce(1) { $0 + $1.byteCount }
        try withUnsafeTemporaryAllocation(byteCount: byteCount, alignment: 1) { memory in
            var free = memory
            for index in values.indices {
                values[index].bind(at: Int32(index + 1), of: statement, in: &free)
            }
            try step(statement, visit: visit)
        }
    }

    private func step(_ statement: OpaquePointer, visit: (SQLRow) throws -> Bool) throws {
        while true {
            let code = sqlite3_step(statement)
            if code == SQLITE_DONE { return }
            guard code == SQLITE_ROW else { throw StoreError(sqlite: code, self) }
            if try !visit(SQLRow(statement: statement)) { return }
        }
    }
}

extension SQLValue {
    fileprivate var byteCount: Int {
        switch self {
        case .int, .null: 0
        case .bytes(let bytes), .text(let bytes): bytes.count
        case .bytes32: 32
        }
    }

    /// - Parameter free: takes the bytes; it must last until the statement's last step.
    fileprivate func bind(
        at index: Int32, of statement: OpaquePointer, in free: inout UnsafeMutableRawBufferPointer
    ) {
        let start = free.baseAddress?.assumingMemoryBound(to: CChar.self)
        func put(_ bytes: UnsafeRawBufferPointer) -> Int32 {
            free.copyMemory(from: bytes)
            free = UnsafeMutableRawBufferPointer(rebasing: free[bytes.count...])
            return Int32(bytes.count)
        }
        switch self {
        case .int(let number): sqlite3_bind_int64(statement, index, number)
        case .bytes(let bytes):
            sqlite3_bind_blob(statement, index, start, bytes.withUnsafeBytes(put), nil)
        case .bytes32(let value):
            sqlite3_bind_blob(statement, index, start, value.withUnsafeBytes(put), nil)
        case .text(let bytes):
            sqlite3_bind_text(statement, index, start, bytes.withUnsafeBytes(put), nil)
        case .null: break  // What is not bound is NULL.
        }
    }
}

extension StoreError {
    fileprivate init(sqlite code: Int32, _ db: Database) {
        let message = db.sqliteConnection.flatMap(sqlite3_errmsg).map(String.init(cString:)) ?? ""
        self = code & 0xff == SQLITE_FULL ? .diskFull : .database(code: code, message: message)
    }

    /// Whether the disk refused a write, which says nothing against the data on it.
    var isWriteRefusal: Bool {
        guard case .database(let code, _) = self else { return self == .diskFull }
        return [SQLITE_READONLY, SQLITE_CANTOPEN].contains(code & 0xff)
            || code & 0xff == SQLITE_IOERR && Corruption(self) == nil
    }

    /// A transaction's error, made transient if only a temporary file could not be opened.
    var toleratingFileShortage: StoreError {
        guard case .database(let code, let message) = self, code & 0xff == SQLITE_CANTOPEN else {
            return self
        }
        return .unavailable("\(message); descriptors or inodes may have run out")
    }

    /// Any error of a transaction as one of ours.
    init(translating error: any Error) {
        switch error {
        case let error as DatabaseError where error.resultCode == .SQLITE_FULL: self = .diskFull
        case let error as DatabaseError:
            self = .database(
                code: error.extendedResultCode.rawValue, message: error.message ?? "\(error)")
        default: self.init(error)
        }
    }
}

extension DatabasePool {
    /// A read of one state of the database.
    func look<T>(_ body: (Database) throws -> T) throws -> T {
        try unsafeRead { db in try db.transaction("BEGIN DEFERRED") { try body(db) } }
    }

    /// Changes that are made together or not at all.
    func change<T>(_ body: (Database) throws -> T) throws -> T {
        try writeWithoutTransaction { db in
            defer { db.advanceReadMark() }
            return try db.transaction("BEGIN IMMEDIATE") { try body(db) }
        }
    }
}
