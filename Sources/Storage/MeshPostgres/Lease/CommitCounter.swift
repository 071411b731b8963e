// SPDX-License-Identifier: Apache-2.0

/// A store's transaction count and last change feed position, which every commit updates.
///
/// Both numbers are stored in one row of the key-value table `mark`. Each part has 8 bytes:
/// - The name is `commits/` followed by the transaction count.
/// - The value is the feed position followed by the term, which counts takeovers of the lease.
///
/// While a snapshot is open, PostgreSQL keeps old row versions. A lookup of a fixed name would read
/// every old version, so each commit renames the row.
struct CommitCounter: Sendable {
    private static let prefix: SQL = "'commits/'::bytea"
    /// Matches the prefix as a range: `0` is the character after `/`.
    private static let isCounterRow: SQL = "name > \(prefix) AND name < 'commits0'::bytea"

    var commits: Int = 0
    var feedEnd: UInt64 = 0

    static func query(store: Int) -> SQL {
        """
        SELECT substring(name FROM 9) AS commits, substring(value FOR 8) AS feed_end,
        substring(value FROM 9) AS term FROM holdfast.mark
        WHERE store = (SELECT \(store)) AND \(isCounterRow) ORDER BY name DESC LIMIT 1
        """
    }

    /// The feed's end, from the result of `query` and the lease row's term and end (`arrival`).
    static func feedEnd(_ rows: [Row], term: Int, arrival: UInt64) -> UInt64 {
        // If the terms differ, version 0.2.0 wrote last. It keeps the feed's end in the lease row.
        rows.first?["term"].int == term ? CommitCounter(rows).feedEnd : arrival
    }

    /// Resets the counter to the values in the lease row.
    static func restart(in transaction: Transaction) {
        let store: SQL = transaction.store
        transaction.queue("DELETE FROM holdfast.mark WHERE store = \(store) AND \(isCounterRow)")
        transaction.queue(
            """
            INSERT INTO holdfast.mark
            SELECT store, \(prefix) || int8send(commits), int8send(arrival) || int8send(term)
            FROM holdfast.store WHERE store = \(store)
            """)
    }

    func replace(_ old: CommitCounter, in transaction: Transaction) {
        transaction.queue(
            """
            UPDATE holdfast.mark SET name = \(Self.prefix) || int8send(\(commits)),
            value = int8send(\(feedEnd)) || substring(value FROM 9)
            WHERE store = \(transaction.store) AND name = \(Self.prefix) || int8send(\(old.commits))
            """)
    }
}

extension CommitCounter {
    /// Without a row, both numbers are zero.
    init(_ rows: [Row]) {
        commits = rows.first?["commits"].int ?? 0
        feedEnd = rows.first?["feed_end"].unsigned ?? 0
    }
}
