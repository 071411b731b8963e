// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import GRDB
internal import MeshRules
internal import MeshStore

/// Ties an index file to the history of its store, by two feed positions in the table `place`.
///
/// Row 1 says how far the feed has been applied. Row 2 is the end of the feed at the last read: the
/// index holds the current state of keys, so a restore to any earlier point invalidates it.
enum IndexCheckpoint {
    private static let appliedRow: Int = 1
    private static let readRow: Int = 2

    static func save(
        _ position: FeedPosition, of epoch: [UInt8], from store: any IndexSource, in db: Database
    ) throws {
        try set(appliedRow, to: position, of: epoch, in: db)
        try noteRead(from: store, in: db)
    }

    /// Call in every transaction that stores what was read from the store.
    static func noteRead(from store: any IndexSource, in db: Database) throws {
        try set(readRow, to: store.lastPosition, of: store.epoch, in: db)
    }

    /// Where to continue; nil if the file must be rebuilt.
    static func resume(in db: Database, from store: any IndexSource) throws -> FeedPosition? {
        try db.execute(
            sql:
                "CREATE TABLE IF NOT EXISTS place(one INTEGER PRIMARY KEY, epoch BLOB, position TEXT)"
        )
        var positions: [FeedPosition] = []
        for row in try Row.fetchAll(db, sql: "SELECT epoch, position FROM place ORDER BY one") {
            guard let epoch = row[0] as Data?,
                let saved = (row[1] as String?).flatMap(FeedPosition.init),
                let position = try store.resume(saved, of: Array(epoch))
            else { return nil }
            positions.append(position)
        }
        return positions.first ?? .beginning
    }

    private static func set(
        _ row: Int, to position: FeedPosition, of epoch: [UInt8], in db: Database
    ) throws {
        try db.execute(
            sql: "INSERT OR REPLACE INTO place VALUES(?, ?, ?)",
            arguments: [row, Data(epoch), position.description])
    }
}
