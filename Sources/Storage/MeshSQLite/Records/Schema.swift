// SPDX-License-Identifier: Apache-2.0

internal import MeshSQL
internal import MeshStore

/// The tables, and the connection settings. A write changes all its tables in one transaction.
///
/// - `scope` and `author` assign the row IDs that together identify a log. An author is a server
///   (`node`) in one writer generation (`life`).
/// - `record` is ordered by `arrival`, the change feed position. An overwritten record is kept in
///   case its successor is revoked or loses a fork. Only such a row has `gone` (the feed position
///   of the overwrite), `undo` (the quota that retains it) and `by_…` (its successor).
/// - `notice` holds the feed entries of removals, and `epoch` where each process's feed starts.
/// - `batch` holds signed commits. Its `parity` can restore the lost hash of a record.
/// - `log` holds each log's last sequence number, and its last commit's header and hash (`head`).
/// - `beginning` repeats each log's first header, without which no peer accepts the rest.
/// - `node` and `root` hold the Merkle trees, and `dirty` the leaves whose hashes are outdated.
///   `place` is a tree node's index within its level.
/// - `damage` lists the records to refetch from peers after corruption.
/// - If an author signs two conflicting commits (a fork), `evidence` holds their headers, and
///   `loser` the discarded commit.
///
/// `sum` is always the row's checksum. In `loser` and `revocation`, `name` is a hash.
enum Schema {
    /// The version that `tables` creates. Later versions are steps in `SchemaHistory`.
    static let baseline = 12

    static let tables = """
        CREATE TABLE meta(name TEXT PRIMARY KEY, value BLOB) WITHOUT ROWID;
        CREATE TABLE epoch(name BLOB PRIMARY KEY, start INTEGER NOT NULL,
            number INTEGER NOT NULL) WITHOUT ROWID;
        CREATE TABLE scope(id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE, sum INTEGER NOT NULL);
        CREATE TABLE author(id INTEGER PRIMARY KEY, node BLOB NOT NULL, life INTEGER NOT NULL,
            sum INTEGER NOT NULL, UNIQUE(node, life));
        CREATE TABLE log(scope INTEGER, author INTEGER, frontier INTEGER NOT NULL,
            header BLOB NOT NULL, signature BLOB NOT NULL, head BLOB NOT NULL, sum INTEGER NOT NULL,
            PRIMARY KEY(scope, author)) WITHOUT ROWID;
        CREATE TABLE beginning(scope INTEGER, author INTEGER, header BLOB NOT NULL,
            signature BLOB NOT NULL, PRIMARY KEY(scope, author)) WITHOUT ROWID;
        CREATE TABLE root(scope INTEGER, author INTEGER, root BLOB NOT NULL, sum INTEGER NOT NULL,
            PRIMARY KEY(scope, author)) WITHOUT ROWID;
        CREATE TABLE batch(scope INTEGER, author INTEGER, first INTEGER, last INTEGER NOT NULL,
            header BLOB NOT NULL, signature BLOB NOT NULL, proof BLOB NOT NULL,
            parity BLOB NOT NULL, sum INTEGER NOT NULL, PRIMARY KEY(scope, author, first)) WITHOUT ROWID;
        CREATE TABLE record(arrival INTEGER PRIMARY KEY, scope INTEGER NOT NULL,
            author INTEGER NOT NULL, sequence INTEGER NOT NULL, key TEXT NOT NULL,
            id BLOB NOT NULL, bytes BLOB NOT NULL, merge INTEGER NOT NULL, gone INTEGER,
            undo INTEGER, by_author INTEGER, by_sequence INTEGER, sum INTEGER NOT NULL);
        CREATE UNIQUE INDEX record_dot ON record(scope, author, sequence);
        CREATE INDEX record_key ON record(scope, key) WHERE gone IS NULL;
        CREATE INDEX record_by ON record(by_author, scope, by_sequence) WHERE gone IS NOT NULL;
        CREATE INDEX record_gone ON record(undo, gone) WHERE gone IS NOT NULL;
        CREATE TABLE notice(scope INTEGER, key TEXT, arrival INTEGER NOT NULL,
            PRIMARY KEY(scope, key)) WITHOUT ROWID;
        CREATE UNIQUE INDEX notice_arrival ON notice(arrival);
        CREATE TABLE node(scope INTEGER, author INTEGER, level INTEGER, place INTEGER,
            hash BLOB NOT NULL, sum INTEGER NOT NULL,
            PRIMARY KEY(scope, author, level, place)) WITHOUT ROWID;
        CREATE TABLE dirty(scope INTEGER, author INTEGER, leaf INTEGER,
            PRIMARY KEY(scope, author, leaf)) WITHOUT ROWID;
        CREATE TABLE damage(scope INTEGER, author INTEGER, sequence INTEGER,
            PRIMARY KEY(scope, author, sequence)) WITHOUT ROWID;
        CREATE TABLE evidence(id INTEGER PRIMARY KEY, scope INTEGER NOT NULL,
            author INTEGER NOT NULL, first INTEGER NOT NULL, header BLOB NOT NULL,
            signature BLOB NOT NULL, UNIQUE(scope, author, header));
        CREATE TABLE loser(number INTEGER PRIMARY KEY, name BLOB NOT NULL UNIQUE,
            node BLOB NOT NULL, bytes BLOB);
        CREATE INDEX loser_node ON loser(node, number);
        CREATE TABLE certificate(node BLOB, hash BLOB, bytes BLOB NOT NULL,
            PRIMARY KEY(node, hash)) WITHOUT ROWID;
        CREATE TABLE revocation(name BLOB PRIMARY KEY, bytes BLOB NOT NULL) WITHOUT ROWID;
        CREATE TABLE idempotency(number INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE,
            request BLOB NOT NULL, receipt BLOB NOT NULL);
        """

    static func options(isReadOnly: Bool = false) -> Database.Options {
        var options = Database.Options(isReadOnly: isReadOnly) { db in
            ChecksumVFS.reserveChecksumSpace(db.handle)
            try db.execute(sql: "PRAGMA page_size = \(PageChecksum.pageByteCount)")
            // A transaction's dirty pages should fit in the cache, or they are written repeatedly.
            let kibibytes = db.options.isReadOnly ? 2048 : 12_288
            try db.execute(sql: "PRAGMA cache_size = -\(kibibytes)")
            try db.execute(sql: "PRAGMA mmap_size = 0")
            // Erasure relies on freed cells and pages being zeroed, whenever they were freed.
            try db.execute(sql: "PRAGMA secure_delete = ON")
            if !db.options.isReadOnly {
                // 2 means incremental. Setting it again would write, which fails on a full disk.
                if try db.integer("PRAGMA auto_vacuum") != 2 {
                    try db.execute(sql: "PRAGMA auto_vacuum = incremental")
                }
            }
        }
        options.mapError = { StoreError(translating: $0) }
        return options
    }

    /// Makes commits durable and brings the schema up to date.
    static func prepare(_ pool: DatabasePool, _ history: SchemaHistory, path: String) throws {
        let found = try pool.read { try $0.integer("PRAGMA user_version") }
        try history.check(found)
        if pool.isReadOnly {
            if history.isUsable(found) { return }
            throw StoreError.unusable("the database needs an upgrade, but its disk is read-only")
        }
        try pool.withWriter { db in
            try db.execute(sql: "PRAGMA synchronous = FULL")
            try db.execute(sql: "PRAGMA wal_autocheckpoint = 4000")
            try db.execute(sql: "PRAGMA journal_size_limit = 67108864")
            guard try db.integer("PRAGMA synchronous") == 2 else {
                throw StoreError.unusable("SQLite rejected synchronous=FULL")
            }
            guard ChecksumVFS.hasChecksumSpace(db.handle) else {
                throw StoreError.unusable("the first page of the database is corrupt")
            }
        }
        let reserve = SpaceReserve(files: DatabaseFiles(database: path, disk: LocalDisk()))
        if found < history.latest, history.isUsable(found), !reserve.allowsSchemaChange { return }
        try history.migrate(pool, from: found)
    }
}
