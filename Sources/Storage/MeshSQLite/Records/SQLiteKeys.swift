// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshSQL
internal import MeshStore

/// Lookups and scans by key. They see only live records, which no other record has superseded
/// (`gone IS NULL`). A key's *state* is the list of its live versions.
extension SQLiteSnapshot {
    func versions(of key: KeyName) throws -> [(version: RecordVersion, position: FeedPosition)] {
        guard let scope = try caches.scopeID(db, key.scope) else { return [] }
        return try verifier.records(
            "WHERE scope = ? AND key = ? AND gone IS NULL", .int(scope), .text(key.key.utf8)
        ).map { ($0.version, FeedPosition(column: $0.feedPosition)) }
    }

    func keys(
        in scope: Scope, from start: [UInt8], including includesStart: Bool, limit: Int
    ) throws -> [[UInt8]] {
        guard let id = try caches.scopeID(db, scope) else { return [] }
        let comparison = includesStart ? ">=" : ">"
        return try db.rows(
            """
            SELECT DISTINCT key FROM record WHERE scope = ? AND gone IS NULL AND key \(comparison) ?
            ORDER BY key LIMIT ?
            """, .int(id), .text(start), .int(Int64(limit))
        ) { $0.only.bytes }
    }

    func hasSiblings(_ key: KeyName) throws -> Bool {
        guard let scope = try caches.scopeID(db, key.scope) else { return false }
        return try db.first(
            "SELECT 1 FROM record WHERE scope = ? AND key = ? AND gone IS NULL LIMIT 1 OFFSET 1",
            .int(scope), .text(key.key.utf8)
        ) { _ in true } ?? false
    }

    func liveRows(in scope: Scope, _ bound: KeyBound, visit: (VerifiedRow) throws -> Bool) throws {
        guard let id = try caches.scopeID(db, scope) else { return }
        var areRangesUsable: Bool?
        var next: KeyBound? = bound
        while let start: KeyBound = next {
            next = nil
            try eachLiveRow(in: id, start) { row in
                guard let verified: VerifiedRow = try verifier.verified(row) else { return true }
                guard verified.record.kind == .delete else { return try visit(verified) }
                // The initialiser returns nil if the stored ranges of deleted keys are stale.
                if areRangesUsable == nil { areRangesUsable = try DeletedRangeBackfill(db) != nil }
                if areRangesUsable == true {
                    next = try DeletedRanges(scope: id, db: db).skip(
                        verified.record.key, from: start)
                }
                return try next == nil && visit(verified)
            }
        }
    }

    private func eachLiveRow(in scope: Int64, _ bound: KeyBound, visit: (SQLRow) throws -> Bool)
        throws
    {
        let select: String =
            "SELECT \(RowVerifier.recordColumns) FROM record WHERE scope = ? AND gone IS NULL"
        switch bound {
        case .from(let key):
            try db.each(
                "\(select) AND key >= ? ORDER BY key", list: [.int(scope), .text(key)], visit: visit
            )
        case .before(let key):
            try db.each(
                "\(select) AND key < ? ORDER BY key DESC", list: [.int(scope), .text(key)],
                visit: visit)
        }
    }

    typealias KeyVersions = (
        key: [UInt8], versions: [(version: RecordVersion, position: FeedPosition)]
    )

    func states(
        in scope: Scope, from start: [UInt8], including includesStart: Bool, limit: Int
    ) throws -> [KeyVersions] {
        guard let id = try caches.scopeID(db, scope) else { return [] }
        var all: [KeyVersions] = []
        try eachLiveRow(in: id, .from(includesStart ? start : start + [0])) { row in
            let key = row["key"].bytes
            if all.last?.key != key {
                if all.count == limit { return false }
                all.append((key, []))
            }
            guard let verified = try verifier.record(row) else { return true }
            all[all.count - 1].versions.append(
                (verified.version, FeedPosition(column: verified.feedPosition)))
            return true
        }
        return all
    }

    /// Examines `limit` keys in the index alone, and returns those with several live versions.
    func keysWithSiblings(
        in scope: Scope, after start: [UInt8], limit: Int
    ) throws -> (keys: [[UInt8]], next: [UInt8]?) {
        guard let id = try caches.scopeID(db, scope) else { return ([], nil) }
        var keys: [[UInt8]] = []
        var last: [UInt8]?
        var (keyCount, hasMore) = (0, false)
        try db.each(
            """
            SELECT key FROM record WHERE scope = ? AND gone IS NULL AND key > ? ORDER BY key
            """, list: [.int(id), .text(start)]
        ) { row in
            let key = row.only.bytes
            if key == last {
                if keys.last != key { keys.append(key) }
                return true
            }
            hasMore = keyCount >= limit
            if hasMore { return false }
            (keyCount, last) = (keyCount + 1, key)
            return true
        }
        return (keys, hasMore ? last : nil)
    }
}
