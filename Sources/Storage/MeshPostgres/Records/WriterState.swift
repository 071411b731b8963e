// SPDX-License-Identifier: Apache-2.0

internal import MeshRules

/// What the writer keeps in memory between transactions.
///
/// Each transaction modifies the state, and `PostgresRecords` keeps the result only after a commit.
/// After a failure, the next transaction reloads the state from the database.
struct WriterState: Sendable {
    var feedEnd: FeedPosition
    var lastLogNumber: Int
    var responseCounters: ResponseTable.Counters
    var undoLedger: UndoLedger
    var logsByNode: [NodeLogsID: NodeLogs] = [:]  // Cached log heads, by node and scope.
    /// The name prefix of the temporary rows that `HotRowOverlay` writes; nil without an overlay.
    /// The temporary rows avoid in-place updates, which are slow while a long snapshot is open.
    var overlayPrefix: [UInt8]?
    /// The primary keys of often overwritten records, cached only while the overlay is in use.
    var liveRecords: LiveRecordCache = LiveRecordCache()

    init(loading session: Session) throws {
        let responseCounters = ResponseTable(session: session).counters()
        let undoLedger = UndoLedger.load(session)
        let counter: Deferred<CommitCounter> = session.transaction.commitCounter()
        let prefix: Deferred<[UInt8]?> = session.transaction.overlay.storedPrefix()
        lastLogNumber = try session.rows(
            "SELECT max(number) FROM holdfast.log WHERE store = \(session.store) AND number > 0"
        )[0].only.int
        feedEnd = FeedPosition(column: try counter.get().feedEnd)
        overlayPrefix = try prefix.get()
        self.responseCounters = try responseCounters.get()
        self.undoLedger = try undoLedger.get()
    }
}

/// Tracks the space that overwritten records use. When record B overwrites record A, the store
/// keeps A. If B is later revoked or loses to a conflicting commit, the overwrite can be undone.
///
/// Each `UndoClass` has a quota. The three classes are system records, records that the same author
/// overwrote, and records that another node overwrote. A class has one `UndoBucket` (column
/// `share`) per pair of author and overwriting node. In a full class, the largest buckets shrink.
struct UndoLedger: Sendable {
    private(set) var byBucket: [UndoBucket: UndoUsage] = [:]
    private(set) var byClass: [UndoClass: UndoUsage] = [:]

    static func load(_ session: Session) -> Deferred<UndoLedger> {
        session.queue(
            """
            SELECT share AS undo_bucket, count(*) AS row_count, sum(length(bytes)) AS byte_count
            FROM holdfast.record WHERE store = \(session.store) AND share IS NOT NULL GROUP BY share
            """
        ).map { rows in
            rows.reduce(into: UndoLedger()) {
                let bucket = UndoBucket(number: Int64($1["undo_bucket"].int))
                $0.add(rows: $1["row_count"].int, bytes: $1["byte_count"].int, to: bucket)
            }
        }
    }

    mutating func add(rows: Int, bytes: Int, to bucket: UndoBucket) {
        func adding(_ usage: UndoUsage?) -> UndoUsage {
            UndoUsage(rows: (usage?.rows ?? 0) + rows, bytes: (usage?.bytes ?? 0) + bytes)
        }
        let usage = adding(byBucket[bucket])
        byBucket[bucket] = usage.rows == 0 ? nil : usage
        byClass[bucket.undoClass] = adding(byClass[bucket.undoClass])
    }
}
