// SPDX-License-Identifier: Apache-2.0

internal import MeshSQL
internal import MeshStore

/// Stores ranges of consecutive deleted keys, which a key listing skips in one seek. A key is
/// deleted if all its live records (not superseded, so `gone IS NULL`) are tombstones.
///
/// A range never covers a key that holds a value, and it starts and ends at keys that exist. A
/// missing range only costs time, so the table is derived data outside the schema version: an older
/// release ignores it, and `DeletedRangeBackfill` refills it afterwards.
struct DeletedRanges {
    struct KeyRange {
        let first: [UInt8]
        let last: [UInt8]
    }

    /// What the live records of a key are.
    enum Content { case nothing, tombstones, value }

    static let table = """
        CREATE TABLE tombstone_run(scope INTEGER, first TEXT, last TEXT NOT NULL,
            sum INTEGER NOT NULL, PRIMARY KEY(scope, first)) WITHOUT ROWID
        """

    let scope: Int64
    let db: Database

    var isEmpty: Bool {
        get throws {
            try db.first("SELECT 1 FROM tombstone_run WHERE scope = ? LIMIT 1", .int(scope)) { _ in
                false
            } ?? true
        }
    }

    /// Ignores a row that fails its checksum.
    func range(containing key: [UInt8]) throws -> KeyRange? {
        try db.first(
            """
            SELECT first, last, sum AS checksum FROM tombstone_run WHERE scope = ? AND first <= ?
            ORDER BY first DESC LIMIT 1
            """, .int(scope), .text(key)
        ) { row in
            let range = KeyRange(first: row["first"].bytes, last: row["last"].bytes)
            return checksum(of: range) == row["checksum"].bits
                && !range.last.lexicographicallyPrecedes(key)
                ? range : nil
        }.flatMap(\.self)
    }

    /// Where a read continues beyond the range that contains a key; nil if there is none.
    func skip(_ key: [UInt8], from bound: KeyBound) throws -> KeyBound? {
        guard let range: KeyRange = try range(containing: key) else { return nil }
        // A corrupt index may lead backwards, and the read must still end.
        return switch bound {
        case .from(let low):
            range.last.lexicographicallyPrecedes(low) ? nil : bound.past(range.last)
        case .before(let high):
            range.first.lexicographicallyPrecedes(high) ? bound.past(range.first) : nil
        }
    }

    /// Rewrites the ranges between the two neighbours of a key that has changed.
    ///
    /// Several changed keys may be updated in any order, once all their records are written.
    func update(_ key: [UInt8], holding content: Content) throws {
        let previous = try neighbour(
            """
            SELECT key FROM record WHERE scope = ? AND gone IS NULL AND key < ?
            ORDER BY key DESC LIMIT 1
            """, of: key)
        let next = try neighbour(
            """
            SELECT key FROM record WHERE scope = ? AND gone IS NULL AND key > ?
            ORDER BY key LIMIT 1
            """, of: key)
        let left = try previous.flatMap { key in
            try range(containing: key).map { KeyRange(first: $0.first, last: key) }
        }
        let right = try next.flatMap { key in
            try range(containing: key).map { KeyRange(first: key, last: $0.last) }
        }
        // SQLite sorts a blob after every text, so an empty blob means no upper bound.
        try db.run(
            "DELETE FROM tombstone_run WHERE scope = ? AND first BETWEEN ? AND ?", .int(scope),
            .text(left?.first ?? previous ?? []), next.map { .text($0) } ?? .bytes([]))
        let middle = content == .tombstones ? KeyRange(first: key, last: key) : nil
        let parts = [left, middle, right].compactMap(\.self)
        if content == .value {
            for part in parts { try insert(part) }
        } else if let first = parts.first?.first, let last = parts.last?.last {
            try insert(KeyRange(first: first, last: last))
        }
    }

    private func neighbour(_ sql: String, of key: [UInt8]) throws -> [UInt8]? {
        try db.first(sql, .int(scope), .text(key)) { $0.only.bytes }
    }

    private func insert(_ range: KeyRange) throws {
        try db.run(
            "INSERT OR REPLACE INTO tombstone_run VALUES(?, ?, ?, ?)", .int(scope),
            .text(range.first), .text(range.last), .bits(checksum(of: range)))
    }

    private func checksum(of range: KeyRange) -> UInt64 {
        var checksum = RowChecksum()
        checksum.add(UInt64(bitPattern: scope))
        checksum.add(range.first)
        checksum.add(range.last)
        return checksum.value
    }
}
