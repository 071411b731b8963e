// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshSQL
internal import MeshStore

/// Maintains the number of live records in each scope, so that a status request needs no scan.
///
/// The counts are in the table `meta`, whose page every transaction writes anyway. If one is
/// missing or corrupt, readers count the rows, and the next change to the scope rewrites it.
enum LiveCounts {
    /// The net changes of one transaction, by scope.
    struct Delta {
        private var live: [Int64: Int64] = [:]

        mutating func add(_ scope: Int64) { live[scope, default: 0] &+= 1 }

        mutating func remove(_ scope: Int64) { live[scope, default: 0] &-= 1 }

        /// Saves the changed counts. Call after the records are written.
        ///
        /// - Parameter cache: The counts that earlier transactions have saved.
        mutating func save(_ db: Database, cache: inout [Int64: Int64]) throws {
            for (scope, change) in live where change != 0 {
                // -1 stands for a missing count. Like any negative result, it forces a recount.
                var count: Int64 =
                    try (cache[scope] ?? LiveCounts.stored(scope, db)).map { $0 &+ change } ?? -1
                if count < 0 { count = try LiveCounts.counted(scope, db) }
                try LiveCounts.write(scope, count, db: db)
                if cache.count >= StoreLimits.cacheEntries { cache = [:] }
                cache[scope] = count
            }
            live = [:]
        }
    }

    static func live(in scope: Int64, _ db: Database) throws -> Int {
        Int(clamping: try stored(scope, db) ?? counted(scope, db))
    }

    static func hasCounts(_ db: Database) throws -> Bool {
        try db.first("SELECT 1 FROM meta WHERE name LIKE 'live %' LIMIT 1") { _ in true } ?? false
    }

    /// Recounts every scope from its rows, as after a rebuild.
    static func recount(_ db: Database) throws {
        let counts = try db.rows(
            "SELECT scope, count(*) AS live FROM record WHERE gone IS NULL GROUP BY scope"
        ) { (scope: $0["scope"].int, live: $0["live"].int) }
        try db.run("DELETE FROM meta WHERE name LIKE 'live %'")
        for entry in counts { try write(entry.scope, entry.live, db: db) }
    }

    /// The stored counts that are intact, by scope.
    static func allStored(_ db: Database) throws -> [Int64: Int] {
        let scopes = try db.rows("SELECT substr(name, 6) FROM meta WHERE name LIKE 'live %'") {
            $0.only.int
        }
        return try scopes.reduce(into: [:]) { $0[$1] = try stored($1, db).map { Int($0) } }
    }

    private static func stored(_ scope: Int64, _ db: Database) throws -> Int64? {
        guard let bytes = try Meta.get(db, name(scope)) else { return nil }
        var reader = WireReader(bytes)
        return (try? reader.u64()).map { Int64(clamping: $0) }
    }

    private static func counted(_ scope: Int64, _ db: Database) throws -> Int64 {
        try db.first(
            "SELECT count(*) FROM record WHERE scope = ? AND gone IS NULL", .int(scope)
        ) { $0.only.int } ?? 0
    }

    private static func write(_ scope: Int64, _ live: Int64, db: Database) throws {
        try Meta.set(db, name(scope), number: UInt64(clamping: live))
    }

    private static func name(_ scope: Int64) -> String { "live \(scope)" }
}
