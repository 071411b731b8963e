// SPDX-License-Identifier: Apache-2.0

internal import MeshReplication
internal import MeshRules
internal import MeshSQL
internal import MeshStore

/// Merges the feed's entries from several tables, up to a count and a size.
struct FeedPage {
    private let position: FeedPosition
    private let limit: Int
    private var found: [FeedEntry] = []
    /// The lowest position at which a scan stopped early. Later entries would overtake unread ones.
    private var end: UInt64 = .max

    init(after position: FeedPosition, limit: Int) {
        self.position = position
        self.limit = limit
    }

    var entries: [FeedEntry] {
        let complete: [FeedEntry] = found.filter { $0.position.column <= end }
        return Array(complete.sorted { $0.position < $1.position }.prefix(limit))
    }

    /// - Parameters:
    ///   - sql: takes a position and a limit. It selects each row's `position`.
    ///   - entry: returns nil for a corrupt row.
    mutating func read(_ db: Database, _ sql: String, entry: (SQLRow) throws -> FeedEntry?) throws {
        var (count, bytes) = (0, 0)
        try db.each(sql, list: [.sequence(position.column), .int(Int64(limit))]) { row in
            count += 1
            if let next = try entry(row) {
                found.append(next)
                if case .added(_, let version, _) = next { bytes += version.record.body.count }
            }
            let isFull: Bool = count == limit || bytes >= StoreLimits.pageBytes
            if isFull { end = min(end, row["position"].sequence) }
            return !isFull
        }
    }
}
