// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import Glibc
internal import MeshBasics
internal import Synchronization

/// A prepared statement. Evicting it from the cache does not finalize it while it is running.
final class Statement: Sendable {
    let text: [UInt8]
    let columnNames: ColumnNames
    let lastUse = Atomic<UInt64>(0)
    private let address: UInt

    init(_ handle: OpaquePointer, text: [UInt8]) {
        (address, self.text) = (UInt(bitPattern: handle), text)
        let names: [String] = (0..<sqlite3_column_count(handle)).map { column in
            sqlite3_column_name(handle, column).map { String(cString: $0) } ?? ""
        }
        columnNames = ColumnNames(names)
    }

    var handle: OpaquePointer? { OpaquePointer(bitPattern: address) }
    var isRunning: Bool { sqlite3_stmt_busy(handle) != 0 }

    deinit { sqlite3_finalize(handle) }
}

/// The statements that a connection has used most recently.
///
/// SQL is compared as bytes: `String` hashes slowly and, unlike SQLite, normalises Unicode.
struct StatementCache {
    private static let statementsMax: Int = 192
    private static let textBytesMax: Int = 128 << 10

    private var statements: [UInt64: Statement] = [:]
    private var textByteCount: Int = 0
    private var clock: UInt64 = 0

    /// Skips a running statement, because a visitor of its rows may run the same text again.
    mutating func idleStatement(for sql: String) -> Statement? {
        var text: String = sql
        return text.withUTF8 { idleStatement(for: UnsafeRawBufferPointer($0)) }
    }

    private mutating func idleStatement(for text: UnsafeRawBufferPointer) -> Statement? {
        guard let found = statements[Self.hash(text)], !found.isRunning,
            found.text.count == text.count, let start = text.baseAddress,
            memcmp(found.text, start, text.count) == 0
        else { return nil }
        touch(found)
        return found
    }

    mutating func insert(_ statement: Statement) {
        guard statement.text.count <= Self.textBytesMax else { return }
        let key: UInt64 = statement.text.withUnsafeBytes(Self.hash)
        remove(key)
        touch(statement)
        statements[key] = statement
        textByteCount += statement.text.count
        while statements.count > Self.statementsMax || textByteCount > Self.textBytesMax,
            let oldest = statements.min(by: {
                $0.value.lastUse.load(ordering: .relaxed)
                    < $1.value.lastUse.load(ordering: .relaxed)
            })
        {
            remove(oldest.key)
        }
    }

    private mutating func touch(_ statement: Statement) {
        clock += 1
        statement.lastUse.store(clock, ordering: .relaxed)
    }

    private mutating func remove(_ key: UInt64) {
        textByteCount -= statements.removeValue(forKey: key)?.text.count ?? 0
    }

    /// A collision only costs another preparation.
    private static func hash(_ text: UnsafeRawBufferPointer) -> UInt64 {
        let count: Int = text.count
        guard count >= 8 else { return text.reduce(0) { $0 << 8 | UInt64($1) } }
        var (hash, offset) = (UInt64(count), 0)
        while offset < count {
            let word = text.loadUnaligned(fromByteOffset: min(offset, count - 8), as: UInt64.self)
            hash = (hash ^ word) &* 0x9e37_79b9_7f4a_7c15
            hash ^= hash &>> 32
            offset += 8
        }
        return hash
    }
}
