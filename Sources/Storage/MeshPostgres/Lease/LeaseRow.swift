// SPDX-License-Identifier: Apache-2.0

/// A store's row in `holdfast.store`, as the lease holder last wrote it.
///
/// The holder finds the row by its physical address, which skips the old versions that an open
/// snapshot keeps. If the row has moved, as after `VACUUM FULL`, it is found by its primary key.
struct LeaseRow: Sendable {
    /// How far `feedLimit` runs ahead of the feed: two seconds, at 1024 positions per millisecond.
    private static let feedReserve: UInt64 = 2000 << 10

    let store: Int
    /// The random value that the row holds while this process has the lease.
    let token: [UInt8]
    var ctid: String
    /// An upper bound on change feed positions, stored in the column `arrival`. If version 0.2.0
    /// takes over, it continues the feed from here, because it does not read the `CommitCounter`.
    var feedLimit: UInt64

    /// Selects true if this process holds the lease, false if not, and NULL without a row.
    func ownershipQuery(isLocking: Bool) -> SQL {
        """
        SELECT CASE WHEN \(currentCTID(isLocking: isLocking)) IS NOT NULL THEN true
        WHEN EXISTS (SELECT FROM holdfast.store WHERE store = \(store)) THEN false END
        """
    }

    /// Shows standbys that the holder is alive. The transaction must have locked the row.
    func renew(at counter: CommitCounter, in transaction: Transaction) -> Deferred<LeaseRow> {
        // Bounded: stored positions are below 2^63.
        let limit: UInt64 = counter.feedEnd + Self.feedReserve
        return transaction.queue(
            """
            UPDATE holdfast.store SET beats = beats + 1, commits = \(counter.commits),
            arrival = \(limit) WHERE ctid = \(currentCTID(isLocking: false)) RETURNING ctid::text
            """
        ).map { rows in
            LeaseRow(
                store: store, token: token, ctid: rows.first?.only.text ?? ctid, feedLimit: limit)
        }
    }

    private func currentCTID(isLocking: Bool) -> SQL {
        let lock: SQL = isLocking ? "FOR NO KEY UPDATE" : ""
        let ownRow: SQL = "SELECT ctid FROM holdfast.store WHERE holder = \(token)"
        return """
            coalesce((\(ownRow) AND ctid = \(ctid)::tid \(lock)),
                (\(ownRow) AND store = \(store) \(lock)))
            """
    }
}
