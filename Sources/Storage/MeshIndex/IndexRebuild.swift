// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import Glibc
internal import MeshCore
internal import MeshQuery
internal import MeshRules
internal import MeshSQL
internal import MeshStore

/// Replaces the tables of one namespace with new ones, while the old ones keep serving queries.
///
/// Deleting rows is not enough to erase them: FTS5 keeps their tokens until it merges segments, and
/// B-tree pages keep stale cells. Dropping a table zeroes all of its pages.
package struct IndexRebuild {
    private static let batchSize = 500
    /// How long the old tables stay for queries that have chosen them. A slower query is retried.
    private static let grace = Duration.seconds(1)

    /// The definition changed or the index was discarded, which dropped the old tables.
    private struct Superseded: Error {}

    private let index: IndexFollower
    private let namespace: String
    private var store: any IndexSource { index.store }

    package init(of namespace: String, in index: IndexFollower) {
        self.index = index
        self.namespace = namespace
    }

    /// Afterwards, the index files hold nothing of records that were removed before the call.
    package func run() async throws {
        do {
            try await replaceTables()
            while try !truncateWAL() { try await Task.sleep(for: .milliseconds(500)) }
        } catch {
            if error is CancellationError || isOutage(error) { throw error }
            // Delete the whole index instead, which works even on a full disk or a corrupt file.
            index.discard()
        }
    }

    private func replaceTables() async throws {
        let started = try index.pausingUpdates { database in
            try index.tables(serving: namespace).map {
                (database, $0, try create(like: $0, database))
            }
        }
        // The result is nil if there is no index database, or the namespace has no tables.
        guard let (database, old, new) = started ?? nil else { return }
        var unused = old
        do {
            try await fill(new, replacing: old, in: database)
            try await Task.sleep(for: Self.grace)
        } catch is Superseded {
            unused = new
        }
        try index.pausingUpdates { current in
            guard current === database else { return }
            try current.write(unused.delete)
        }
    }

    /// The tables are listed as incomplete, so the next start drops them after a crash.
    private func create(like old: IndexTables, _ database: DatabasePool) throws -> IndexTables {
        try database.write { db in
            // An outage may have interrupted an earlier rebuild.
            try IndexFile.drop("WHERE name LIKE '% rebuild%'", in: db)
            return try IndexFile.add(spareName, old.definition, audience: old.audience, in: db)
        }
    }

    private func fill(
        _ new: IndexTables, replacing old: IndexTables, in database: DatabasePool
    ) async throws {
        func step(_ body: (Database) throws -> Void, then finish: () -> Void = {}) throws {
            try Task.checkCancellation()
            let isStillCurrent = try index.pausingUpdates { current in
                guard current === database, index.tables(serving: namespace)?.number == old.number
                else { return false }
                try current.write { db in
                    try body(db)
                    try IndexCheckpoint.saveReadPosition(from: store, in: db)
                }
                finish()
                return true
            }
            guard isStillCurrent == true else { throw Superseded() }
        }
        var position = store.lastPosition
        for scope in try store.scopes() where scope.namespace == namespace {
            var page: [KeyState] = []
            repeat {
                page = try store.list(scope, after: page.last?.key, limit: Self.batchSize)
                try step { db in
                    var writer = IndexWriter(new, db)
                    for state in page { try writer.put(state, of: state.key, in: scope) }
                    try writer.finish()
                }
                // Replay after each batch, because on a standby the next erasure can remove unread
                // changes from the feed.
                let end = store.lastPosition
                while position < end {
                    try step { position = try replay(after: position, into: new, $0) }
                }
                await Task.yield()
            } while page.count == Self.batchSize
        }
        try step { db in
            let end = store.lastPosition
            while position < end { position = try replay(after: position, into: new, db) }
            try swap(old, for: new, db)
        } then: {
            index.serve(namespace, from: new)
        }
    }

    /// Applies a batch of the changes that were made during the rebuild.
    private func replay(
        after position: FeedPosition, into tables: IndexTables, _ db: Database
    ) throws -> FeedPosition {
        let end = store.lastPosition
        let page = try store.changes(after: position, limit: Self.batchSize) {
            $0.namespace == namespace
        }
        var writer = IndexWriter(tables, db)
        for change in page.changes where change.scope.namespace == namespace {
            try writer.put(change.state, of: change.key, in: change.scope)
        }
        try writer.finish()
        let isFeedExhausted: Bool = page.position == position
        return isFeedExhausted ? end : page.position
    }

    private func swap(_ old: IndexTables, for new: IndexTables, _ db: Database) throws {
        let sql = "UPDATE namespace SET name = ?, whole = ? WHERE number = ?"
        try db.run(sql, .text(spareName + " old"), .int(0), .int(old.number))
        try db.run(sql, .text(namespace), .int(1), .int(new.number))
        try db.execute(sql: "PRAGMA analysis_limit = 1000; ANALYZE")
    }

    /// The temporary name of the new tables. It is unique, because no namespace contains a space.
    private var spareName: String { namespace + " rebuild" }

    /// - Returns: false if a running query still reads the write-ahead log.
    private func truncateWAL() throws -> Bool {
        do {
            try index.pausingUpdates { database in
                try database.withWriter { try $0.checkpoint(.truncate, timeoutMilliseconds: 100) }
            }
            return true
        } catch let error as SQLError where error.primaryCode == SQLITE_BUSY {
            return false
        }
    }
}
