// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto

/// Keeps updates of hot rows fast while a long snapshot, such as that of `pg_dump`, is open.
///
/// Almost every commit updates two hot rows: a log's head in the table `log`, and a record count in
/// the table `tally`. While a snapshot is open, PostgreSQL keeps every old version of a row. An
/// update by primary key visits all the old versions, so each commit is slower than the last.
///
/// The overlay leaves a hot row unchanged, and writes the new value to an *entry* in the key-value
/// table `mark`. Each update renames the entry so that the name ends in the transaction ID. The
/// current version then sorts last, and a descending index scan stops before any old version.
///
/// While the overlay is in use, the row named `overlay` in `mark` holds the name prefix of all
/// entries. In the SQL, `r` is a hot row, `o` is the row's entry, and `c` is the values to write.
struct HotRowOverlay {
    let transaction: Transaction
    /// The name prefix of all entries. If nil, each statement reads the prefix from the database.
    var prefix: [UInt8]?

    private var store: SQL { transaction.store }
    private var prefixRow: SQL { "holdfast.mark WHERE store = \(store) AND name = 'overlay'" }

    /// The name of the entry of a log `r`, without the transaction ID.
    private var logKey: SQL { key(endingIn: "'\\x00'::bytea || r.author") }
    private var liveCountKey: SQL { key(endingIn: "'\\x01'::bytea") }

    private func key(endingIn suffix: SQL) -> SQL {
        var start: SQL = "(SELECT value FROM \(prefixRow))"
        if let prefix { start = "\(prefix)" }
        return "\(start) || textsend(r.scope) || \(suffix)"
    }

    /// Joins the entry `o` of a key, if it has one.
    private func joinEntry(of key: SQL) -> SQL {
        """
        LEFT JOIN LATERAL (SELECT ctid, value FROM holdfast.mark WHERE store = \(store)
        AND name > \(key) AND name < \(key) || '\\xff'::bytea ORDER BY name DESC LIMIT 1) o ON true
        """
    }

    /// Decodes the first 8 bytes of entry `o`: a log's last sequence number, or a count's delta.
    private var entryLeadingInteger: SQL {
        "('x' || encode(substring(o.value FOR 8), 'hex'))::bit(64)::bigint"
    }

    /// The table `log` with the overlay applied. Callers must filter it by store. An entry's value
    /// is the frontier (8 bytes), the head's hash (32), the signature (64) and the commit header.
    var logs: SQL {
        """
        (SELECT store, number, scope, author, root, o.ctid AS entry,
        coalesce(\(entryLeadingInteger), frontier) AS frontier,
        coalesce(substring(o.value FROM 9 FOR 32), head) AS head,
        coalesce(substring(o.value FROM 41 FOR 64), signature) AS signature,
        coalesce(substring(o.value FROM 105), header) AS header
        FROM holdfast.log r \(joinEntry(of: logKey)))
        """
    }

    /// The table `tally` with the overlay applied. An entry holds a delta to add to the row.
    var liveCounts: SQL {
        """
        (SELECT store, scope, o.ctid AS entry, live + coalesce(\(entryLeadingInteger), 0) AS live
        FROM holdfast.tally r \(joinEntry(of: liveCountKey)))
        """
    }

    /// Any table as it would be after `merge`, apart from the lease flag.
    func merged(_ table: String) -> SQL {
        switch table {
        case "log": logs
        case "tally": liveCounts
        // `0` follows `/` in ASCII, so this omits `overlay` and all names under `overlay/`.
        case "mark": "(SELECT * FROM holdfast.mark WHERE name < 'overlay' OR name >= 'overlay0')"
        default: "holdfast.\(identifier: table)"
        }
    }

    /// The result is nil if there is no overlay.
    func storedPrefix() -> Deferred<[UInt8]?> {
        transaction.queue("SELECT value FROM \(prefixRow)").map { $0.first?.only.bytes }
    }

    /// Starts an empty overlay, and returns its prefix. A new prefix keeps lookups away from the
    /// dead rows of earlier overlays.
    func begin() -> [UInt8] {
        let prefix: [UInt8] = Array("overlay/".utf8) + Sodium.random(8)
        transaction.queue("INSERT INTO holdfast.mark VALUES(\(store), 'overlay', \(prefix))")
        return prefix
    }

    /// Moves the entries into their rows, and ends the overlay if there is one.
    func merge() throws {
        guard try storedPrefix().get() != nil else { return }
        merge(
            logs,
            by: """
                UPDATE holdfast.log t SET frontier = c.frontier, head = c.head,
                signature = c.signature, header = c.header
                FROM c WHERE t.store = c.store AND t.scope = c.scope AND t.author = c.author
                """)
        merge(
            liveCounts,
            by: """
                UPDATE holdfast.tally t SET live = c.live
                FROM c WHERE t.store = c.store AND t.scope = c.scope
                """)
        transaction.queue("DELETE FROM \(prefixRow)")
    }

    private func merge(_ table: SQL, by update: SQL) {
        transaction.queue(
            """
            WITH c AS (SELECT * FROM \(table) t WHERE store = \(store) AND entry IS NOT NULL),
            merged AS (\(update)) DELETE FROM holdfast.mark WHERE ctid = ANY(ARRAY(SELECT entry FROM c))
            """)
    }

    /// - Parameter inputRows: Rows with the columns of `log` from `number` to `head`.
    func setHeads(_ inputRows: SQL) -> SQL {
        upsert(
            "\(inputRows) r(number, frontier, scope, author, header, signature, head)", key: logKey,
            value: "int8send(frontier) || head || signature || header", table: "log",
            newRow: "number, frontier, scope, author, header, signature, head")
    }

    /// - Parameter inputRows: Rows of a difference and a scope.
    func addToLiveCounts(_ inputRows: SQL) -> SQL {
        upsert(
            "\(inputRows) r(difference, scope)", key: liveCountKey,
            value: "int8send(coalesce(\(entryLeadingInteger), 0) + difference)", table: "tally",
            newRow: "0, scope")
    }

    /// Inserts or replaces entries. Readers reach an entry by a join from the hot row, so the
    /// statement also creates the hot row if necessary.
    private func upsert(_ inputRows: SQL, key: SQL, value: SQL, table: String, newRow: SQL) -> SQL {
        """
        WITH c AS (SELECT r.*, o.ctid AS entry, \(key) || int8send(txid_current()) AS name,
            \(value) AS value FROM \(inputRows) \(joinEntry(of: key))),
        replaced AS (UPDATE holdfast.mark m SET name = c.name, value = c.value
            FROM c WHERE m.ctid = c.entry),
        added AS (INSERT INTO holdfast.mark SELECT \(store), name, value FROM c WHERE entry IS NULL)
        INSERT INTO holdfast.\(identifier: table) SELECT \(store), \(newRow) FROM c
        WHERE entry IS NULL ON CONFLICT DO NOTHING
        """
    }

    /// Call before the log's row is deleted.
    func removeEntry(of log: LogName) {
        transaction.queue(
            """
            DELETE FROM holdfast.mark WHERE ctid = (SELECT entry FROM \(logs) l
            WHERE store = \(store) AND scope = \(log.scope) AND author = \(log.author))
            """)
    }
}

extension Transaction {
    var overlay: HotRowOverlay { HotRowOverlay(transaction: self) }
}
