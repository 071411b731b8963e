// SPDX-License-Identifier: Apache-2.0

internal import MeshSQL

/// Deletes unused rows of the table `author`. An author is a server in one writer generation, and a
/// reboot starts a new generation, so the table would otherwise grow forever.
///
/// A read connection finds the authors without a log (no row in `root`), so that no write waits for
/// the scan. The write connection then deletes each of them unless some table refers to it.
struct AuthorSweep {
    /// Rounds of housekeeping between two scans: about an hour.
    private static let roundsPerScan = 3600
    private static let candidatesMax: Int64 = 16_384
    /// Pairs of an author and a scope that one transaction checks.
    private static let probesPerStep = 2048

    /// Every table of `Schema` with the columns `scope` and `author`.
    private static let tables = [
        "log", "beginning", "root", "batch", "record", "node", "dirty", "damage", "evidence",
    ]
    private static let deletion =
        "DELETE FROM author WHERE id = ?1"
        + " AND NOT EXISTS (SELECT 1 FROM record WHERE gone IS NOT NULL AND by_author = ?1)"
        + tables.map {
            " AND NOT EXISTS (SELECT 1 FROM scope CROSS JOIN \($0) AS other"
                + " WHERE other.scope = scope.id AND other.author = ?1)"
        }.joined()

    private var roundsUntilScan = 0
    private var candidates: ArraySlice<Int64> = []
    private var authorsPerStep = 1

    /// Does one round of housekeeping, with at most `steps` transactions.
    mutating func advance(in records: SQLiteRecords, steps: Int) throws {
        roundsUntilScan -= 1
        if roundsUntilScan < 0, candidates.isEmpty {
            roundsUntilScan = Self.roundsPerScan
            try records.withReader { try scan($0) }
        }
        for _ in 0..<steps where !candidates.isEmpty {
            let authors = candidates.prefix(authorsPerStep)
            candidates = candidates.dropFirst(authors.count)
            _ = try records.housekeep { changes, db in
                changes.caches.invalidateAuthors()
                for id in authors { try db.run(Self.deletion, .int(id)) }
                return true
            }
        }
    }

    /// Finds the authors without a log. It skips the highest row ID, so that no ID is reused.
    private mutating func scan(_ db: Database) throws {
        let scopeCount = try db.integer("SELECT count(*) FROM scope")
        authorsPerStep = max(1, Self.probesPerStep / max(1, scopeCount))
        candidates = try db.rows(
            """
            SELECT id FROM author WHERE id < (SELECT max(id) FROM author)
            AND id NOT IN (SELECT author FROM root) LIMIT ?
            """, .int(Self.candidatesMax)
        ) { $0.only.int }[...]
    }
}
