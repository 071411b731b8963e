// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshSQL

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
        ) { $0.bytes(0) }
    }

    func keys(in scope: Scope, before end: [UInt8], limit: Int) throws -> [[UInt8]] {
        guard let id = try caches.scopeID(db, scope) else { return [] }
        return try db.rows(
            """
            SELECT DISTINCT key FROM record WHERE scope = ? AND gone IS NULL AND key < ?
            ORDER BY key DESC LIMIT ?
            """, .int(id), .text(end), .int(Int64(limit))
        ) { $0.bytes(0) }
    }

    typealias KeyVersions = (
        key: [UInt8], versions: [(version: RecordVersion, position: FeedPosition)]
    )

    func states(
        in scope: Scope, from start: [UInt8], including includesStart: Bool, limit: Int
    ) throws -> [KeyVersions] {
        guard let id = try caches.scopeID(db, scope) else { return [] }
        return try states(in: id, from: start, including: includesStart, limit: limit) { _ in nil }
    }

    func statesSkippingTombstones(
        in scope: Scope, from start: [UInt8], including includesStart: Bool, limit: Int
    ) throws -> [KeyVersions] {
        guard let id = try caches.scopeID(db, scope) else { return [] }
        var areRangesUsable: Bool?
        return try states(in: id, from: start, including: includesStart, limit: limit) { key in
            // The initialiser returns nil if the stored ranges of deleted keys are stale.
            if areRangesUsable == nil { areRangesUsable = try DeletedRangeBackfill(db) != nil }
            guard areRangesUsable == true else { return nil }
            return try DeletedRanges(scope: id, db: db).range(containing: key)?.last
        }
    }

    /// Reads all versions of all keys in one pass over the index.
    ///
    /// - Parameter endOfDeletedRange: Given a deleted key, returns the last of the consecutive
    ///   deleted keys, after which the scan resumes. If it returns nil, nothing is skipped.
    private func states(
        in scope: Int64, from start: [UInt8], including includesStart: Bool, limit: Int,
        endOfDeletedRange: ([UInt8]) throws -> [UInt8]?
    ) throws -> [KeyVersions] {
        var all: [KeyVersions] = []
        var (nextStart, comparison) = (Optional(start), includesStart ? ">=" : ">")
        while let start = nextStart.take() {
            try db.each(
                """
                SELECT \(RowVerifier.recordColumns) FROM record WHERE scope = ? AND gone IS NULL
                AND key \(comparison) ? ORDER BY key
                """, list: [.int(scope), .text(start)]
            ) { row in
                let key = row.bytes(4)  // The position of `key` in `recordColumns`.
                let isNewKey = all.last?.key != key
                if isNewKey, all.count == limit { return false }  // False ends the query.
                let verified = try verifier.record(row)
                // A corrupt index may lead backwards, and the scan must still end.
                if isNewKey, verified?.version.record.kind == .delete,
                    start.lexicographicallyPrecedes(key)
                {
                    nextStart = try endOfDeletedRange(key)
                    if nextStart != nil { return false }
                }
                if isNewKey { all.append((key, [])) }
                guard let verified else { return true }
                all[all.count - 1].versions.append(
                    (verified.version, FeedPosition(column: verified.feedPosition)))
                return true
            }
            comparison = ">"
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
            let key = row.bytes(0)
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
