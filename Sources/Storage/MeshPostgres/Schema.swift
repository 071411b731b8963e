// SPDX-License-Identifier: Apache-2.0

internal import MeshStore

/// The tables, in the schema `holdfast`, and their migrations.
///
/// Several servers can share the tables. Every key starts with `store`, the ID of one server's
/// data, and no transaction spans two stores. These columns occur in many tables:
/// - `scope` and `author` identify a log. `author` is a node ID followed by the little-endian
///   writer generation, which changes whenever the node starts new logs.
/// - `arrival` is a position in the change feed.
///
/// All indexes start with `store`, so a planner with stale statistics might pick the wrong index.
/// The WHERE clause of each secondary index makes that index unusable for unrelated queries.
enum Schema {
    /// Each step raises the version by one. Append new steps; never change a released one.
    static let migrations: [[SQL]] = [initial]

    /// The tables that hold a server's data. A row in `store` means that the server's data is
    /// present, so a backup copies `store` last.
    static let tables: [String] = [
        "epoch", "record", "batch", "log", "tally", "notice", "digest", "dirty", "hole", "evidence",
        "loser", "certificate", "revocation", "answer", "mark", "note", "store",
    ]

    private static let indexes: [String] =
        (tables + ["version"]).map { $0 + "_pkey" } + [
            "record_feed", "record_key", "record_gone", "record_share", "record_by", "log_number",
            "notice_feed", "loser_node", "answer_number",
        ]

    private static let initial: [SQL] = [
        // One row per server, with the lease that lets a single process write.
        // - `term` counts takeovers of the lease, and `beats` counts renewals.
        // - `seal` is the ID of the encryption key, and `life` is the writer generation.
        // - `commits` counts transactions, and `arrival` is the end of the change feed. Ordinary
        //   writes do not update these two columns. `CommitCounter` stores the exact values.
        """
        CREATE TABLE holdfast.store(store bigint PRIMARY KEY, node bytea NOT NULL, seal bytea,
            holder bytea, lease_seconds bigint NOT NULL DEFAULT 0, term bigint NOT NULL DEFAULT 0,
            beats bigint NOT NULL DEFAULT 0, commits bigint NOT NULL DEFAULT 0, life bigint,
            incarnation bigint, epoch bytea, arrival bigint NOT NULL DEFAULT 0)
            WITH (fillfactor = 10)
        """,
        // Each process gives the change feed a new ID (`name`), from the position `start` on.
        """
        CREATE TABLE holdfast.epoch(store bigint, name bytea, start bigint NOT NULL,
            term bigint NOT NULL, PRIMARY KEY(store, name))
        """,
        // Records, with the record's hash in `id`. When record B overwrites record A, A is kept in
        // case B is revoked. A's row then names B in `by_author` and `by_sequence`. `gone` is the
        // feed position of the overwrite, and `share` is the space quota that A counts against. All
        // four columns are NULL until a record is overwritten.
        """
        CREATE TABLE holdfast.record(store bigint, sequence bigint, arrival bigint NOT NULL,
            merge bigint NOT NULL, gone bigint, share bigint, by_sequence bigint, author bytea,
            scope text COLLATE "C", by_author bytea, key bytea NOT NULL, id bytea NOT NULL,
            bytes bytea NOT NULL, PRIMARY KEY(store, author, scope, sequence))
        """,
        "CREATE INDEX record_feed ON holdfast.record(store, arrival) WHERE arrival IS NOT NULL",
        "CREATE INDEX record_key ON holdfast.record(store, scope, key) WHERE gone IS NULL",
        "CREATE INDEX record_gone ON holdfast.record(store, gone) WHERE gone IS NOT NULL",
        "CREATE INDEX record_share ON holdfast.record(store, share, gone) WHERE share IS NOT NULL",
        """
        CREATE INDEX record_by ON holdfast.record(store, by_author, scope, by_sequence)
            WHERE by_author IS NOT NULL
        """,
        // Signed commits. If one record hash of a commit is lost, `parity` can restore the hash.
        """
        CREATE TABLE holdfast.batch(store bigint, first bigint, last bigint NOT NULL,
            scope text COLLATE "C", author bytea, header bytea NOT NULL, signature bytea NOT NULL,
            proof bytea NOT NULL, parity bytea NOT NULL, PRIMARY KEY(store, scope, author, first))
        """,
        // Each log's last sequence number, last commit (whose hash is `head`) and Merkle root.
        """
        CREATE TABLE holdfast.log(store bigint, number bigint NOT NULL, frontier bigint NOT NULL,
            scope text COLLATE "C", author bytea, header bytea NOT NULL, signature bytea NOT NULL,
            head bytea NOT NULL, root bytea, PRIMARY KEY(store, scope, author))
            WITH (fillfactor = 50)
        """,
        "CREATE INDEX log_number ON holdfast.log(store, number) WHERE number IS NOT NULL",
        // The number of live records in each scope.
        """
        CREATE TABLE holdfast.tally(store bigint, live bigint NOT NULL, scope text COLLATE "C",
            PRIMARY KEY(store, scope)) WITH (fillfactor = 50)
        """,
        // Feed entries of keys whose records were removed.
        """
        CREATE TABLE holdfast.notice(store bigint, arrival bigint NOT NULL, scope text COLLATE "C",
            key bytea, PRIMARY KEY(store, scope, key))
        """,
        "CREATE INDEX notice_feed ON holdfast.notice(store, arrival) WHERE arrival IS NOT NULL",
        // The digest trees (`place` is the index within a level), and their outdated leaves.
        """
        CREATE TABLE holdfast.digest(store bigint, level bigint, place bigint,
            scope text COLLATE "C", author bytea, hash bytea NOT NULL,
            PRIMARY KEY(store, scope, author, level, place)) WITH (fillfactor = 80)
        """,
        """
        CREATE TABLE holdfast.dirty(store bigint, leaf bigint, scope text COLLATE "C", author bytea,
            PRIMARY KEY(store, scope, author, leaf))
        """,
        // The records to refetch from peers after corruption.
        """
        CREATE TABLE holdfast.hole(store bigint, sequence bigint, scope text COLLATE "C",
            author bytea, PRIMARY KEY(store, scope, author, sequence))
        """,
        // Headers that prove a log's length or a fork (conflicting commits), ordered by `rank`.
        """
        CREATE TABLE holdfast.evidence(store bigint, rank bigint, scope text COLLATE "C",
            author bytea, header bytea NOT NULL, signature bytea NOT NULL,
            PRIMARY KEY(store, scope, author, rank))
        """,
        // The commits that lost a fork, by hash (`name`).
        """
        CREATE TABLE holdfast.loser(store bigint, number bigint NOT NULL, name bytea,
            node bytea NOT NULL, bytes bytea, PRIMARY KEY(store, name))
        """,
        "CREATE INDEX loser_node ON holdfast.loser(store, node, number) WHERE node IS NOT NULL",
        """
        CREATE TABLE holdfast.certificate(store bigint, node bytea, hash bytea,
            bytes bytea NOT NULL, PRIMARY KEY(store, node, hash))
        """,
        """
        CREATE TABLE holdfast.revocation(store bigint, hash bytea, bytes bytea NOT NULL,
            PRIMARY KEY(store, hash))
        """,
        // Saved responses, by the hash of the idempotency key. `number` runs 1, 2, … for this
        // server's requests, and -1, -2, … for requests that another server of the site applied.
        """
        CREATE TABLE holdfast.answer(store bigint, number bigint NOT NULL, name bytea,
            bytes bytea NOT NULL, PRIMARY KEY(store, name))
        """,
        "CREATE INDEX answer_number ON holdfast.answer(store, number) WHERE number IS NOT NULL",
        // Key-value metadata that changes in the same transaction as records.
        """
        CREATE TABLE holdfast.mark(store bigint, name bytea, value bytea NOT NULL,
            PRIMARY KEY(store, name))
        """,
        // The server's other local state, which is not replicated.
        """
        CREATE TABLE holdfast.note(store bigint, kind text COLLATE "C", name bytea,
            value bytea NOT NULL, PRIMARY KEY(store, kind, name))
        """,
    ]

    /// The version in the database, 0 if it has no tables yet. Throws if it is too new.
    static func version(in transaction: Transaction) throws -> Int {
        let table = try transaction.rows("SELECT to_regclass('holdfast.version')::text")
        guard table.first?.only.isNull == false else { return 0 }
        let found = try transaction.rows("SELECT max(version) FROM holdfast.version")[0].only.int
        guard (0...migrations.count).contains(found) else {
            throw StoreError.newerSchema(found: found, known: migrations.count)
        }
        return found
    }

    /// Throws unless every index exists. `pg_restore` builds a table's indexes after it has loaded
    /// the rows, and with `--clean` it drops them first.
    static func requireComplete(in transaction: Transaction) throws {
        let absent: [Row] = try transaction.rows(
            """
            SELECT wanted FROM unnest(\(each: indexes)) wanted WHERE NOT EXISTS (
                SELECT FROM pg_class WHERE relname = wanted::name
                AND relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = 'holdfast'))
            """)
        if absent.count == indexes.count { throw noTables }
        if let first: Row = absent.first {
            throw PostgresFailure.missing("the index holdfast.\(first.only.text) does not exist")
        }
    }

    static var noTables: PostgresFailure { .missing("the schema holdfast is absent or unfinished") }

    /// Throws unless the role may create the tables in a database that has none.
    static func requireCreatable(in transaction: Transaction) throws {
        let row: Row = try transaction.rows(
            """
            SELECT coalesce(
                (SELECT has_schema_privilege(oid, 'CREATE') FROM pg_namespace
                    WHERE nspname = 'holdfast'),
                has_database_privilege(current_database(), 'CREATE')) AS may_create,
            current_user::text AS role
            """)[0]
        if row["may_create"].bool { return }
        throw StoreError.unusable(
            "the role \(row["role"].text) may not create the schema holdfast or its tables; make it the owner of the database or of that schema"
        )
    }

    /// Applies the missing steps in one transaction. Several processes may try at once.
    ///
    /// - Parameter mayCreate: Whether to start from a database without tables.
    static func migrate(_ pool: ConnectionPool, mayCreate: Bool) throws {
        for attemptsLeft in (0..<3).reversed() {
            do {
                return try Transaction.run(.write, on: pool) {
                    try migrate(in: $0, mayCreate: mayCreate)
                }
            } catch let failure as PostgresFailure
                where attemptsLeft > 0 && [.duplicate, .conflict].contains(failure.kind)
            {
                // Another process created the same objects first.
            }
        }
    }

    private static func migrate(in transaction: Transaction, mayCreate: Bool) throws {
        let seen = try version(in: transaction)
        if seen == migrations.count { return }
        if seen == 0 {
            guard mayCreate else { throw noTables }
            // An administrator may have created the schema for a role that is not allowed to.
            if try transaction.rows("SELECT to_regnamespace('holdfast')::text")[0].only.isNull {
                transaction.queue("CREATE SCHEMA holdfast")
            }
            transaction.queue(
                "CREATE TABLE IF NOT EXISTS holdfast.version(version bigint PRIMARY KEY)")
        }
        transaction.queue("LOCK TABLE holdfast.version IN EXCLUSIVE MODE")
        for index in try version(in: transaction)..<migrations.count {
            for statement in migrations[index] { transaction.queue(statement) }
            transaction.queue("INSERT INTO holdfast.version VALUES(\(index + 1))")
        }
        try transaction.commit()
    }
}
