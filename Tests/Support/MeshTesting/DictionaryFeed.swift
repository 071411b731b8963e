// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// The change feed of a `DictionarySnapshot`.
struct DictionaryFeed {
    let snapshot: DictionarySnapshot

    func feed(after position: FeedPosition, limit: Int) -> [FeedEntry] {
        let inserted = snapshot.rows { $2.superseded == nil && $2.position > position.column }.map {
            FeedEntry.added(
                $0.log.scope, snapshot.storedVersion($0.log, $0.sequence, $0.row),
                at: FeedPosition(column: $0.row.position))
        }
        let removed = snapshot.state.notices.filter { $0.value > position.column }.map {
            FeedEntry.removed($0.key, at: FeedPosition(column: $0.value))
        }
        var (page, bytes): ([FeedEntry], Int) = ([], 0)
        for entry in (inserted + removed).sorted(by: { $0.position < $1.position }).prefix(limit)
        where bytes < StoreLimits.pageBytes {
            page.append(entry)
            if case .added(_, let held, _) = entry { bytes += held.record.body.count }
        }
        return page
    }

    func feedPositions(in scope: Scope, from low: [UInt8], before high: [UInt8], limit: Int)
        -> [FeedPosition]
    {
        func isInRange(_ key: RecordKey) -> Bool {
            !key.utf8.lexicographicallyPrecedes(low) && key.utf8.lexicographicallyPrecedes(high)
        }
        let live = snapshot.rows {
            $0.scope == scope && $2.superseded == nil && isInRange($2.record.key)
        }
        let removed = snapshot.state.notices.filter {
            $0.key.scope == scope && isInRange($0.key.key)
        }
        let columns: [UInt64] = live.map(\.row.position) + Array(removed.values)
        return columns.prefix(limit).map { FeedPosition(column: $0) }
    }
}
