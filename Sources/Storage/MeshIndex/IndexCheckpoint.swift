// SPDX-License-Identifier: Apache-2.0

internal import MeshRules
internal import MeshSQL
internal import MeshStore

/// Saves two positions of the store's change feed in the index file's table `place`.
///
/// `appliedRow` says how far every namespace has applied the feed. One that was further ahead
/// repeats some changes at a restart, which is harmless. `readRow` says where the feed ended when
/// the index last read records. The index may contain data as new as `readRow`. If the store is
/// restored to an earlier position, the index must therefore be rebuilt.
enum IndexCheckpoint {
    private static let appliedRow: Int64 = 1
    private static let readRow: Int64 = 2

    static func save(
        _ position: FeedPosition, of epoch: [UInt8], from store: any IndexSource, in db: Database
    ) throws {
        try set(appliedRow, to: position, of: epoch, in: db)
        try saveReadPosition(from: store, in: db)
    }

    /// Call in every transaction that stores what was read from the store.
    static func saveReadPosition(from store: any IndexSource, in db: Database) throws {
        try set(readRow, to: store.lastPosition, of: store.epoch, in: db)
    }

    /// Where to continue; nil if the file must be rebuilt.
    static func resume(in db: Database, from store: any IndexSource) throws -> FeedPosition? {
        try db.execute(
            sql:
                "CREATE TABLE IF NOT EXISTS place(one INTEGER PRIMARY KEY, epoch BLOB, position TEXT)"
        )
        var positions: [FeedPosition] = []
        let rows = try db.rows("SELECT epoch, position FROM place ORDER BY one") {
            ($0["epoch"].bytes, FeedPosition($0["position"].text))
        }
        for (epoch, saved) in rows {
            guard let saved, let position = try store.resume(saved, of: epoch) else { return nil }
            positions.append(position)
        }
        return positions.first ?? .beginning
    }

    private static func set(
        _ row: Int64, to position: FeedPosition, of epoch: [UInt8], in db: Database
    ) throws {
        try db.run(
            "INSERT OR REPLACE INTO place VALUES(?, ?, ?)", .int(row), .bytes(epoch),
            .text(position.description))
    }
}
