// SPDX-License-Identifier: Apache-2.0

/// The number of a store's transactions and the end of its feed, which change with every commit.
///
/// They are in a row of the metadata table `mark` whose name contains the number. An open snapshot
/// keeps every old version of a row, and a lookup reads all versions of its key, so the key has to
/// change too. The value is the end of the feed, followed by the term of the lease holder that
/// wrote it.
struct CommitCounter: Sendable {
    private static let prefix: SQL = "'commits/'::bytea"
    private static let isCounterRow: SQL = "name > \(prefix) AND name < 'commits0'::bytea"

    var commits: Int = 0
    var feedEnd: UInt64 = 0

    /// Selects a store's commit count, the end of its feed and the term.
    static func query(store: Int) -> SQL {
        """
        SELECT substring(name FROM 9), substring(value FOR 8), substring(value FROM 9)
        FROM holdfast.mark WHERE store = (SELECT \(store)) AND \(isCounterRow) ORDER BY name DESC LIMIT 1
        """
    }

    /// The end of the feed, given the result of `query` and two columns of the lease row.
    static func feedEnd(_ rows: [Row], term: Int, arrival: UInt64) -> UInt64 {
        // A holder of release 0.2.0 ignores this counter, and keeps the lease row exact instead.
        rows.first?.int(2) == term ? CommitCounter(rows).feedEnd : arrival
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
    /// Reads rows that start with the two numbers. Without a row, both are zero.
    init(_ rows: [Row]) {
        self.init(commits: rows.first?.int(0) ?? 0, feedEnd: rows.first?.unsigned(1) ?? 0)
    }
}
