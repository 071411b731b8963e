// SPDX-License-Identifier: Apache-2.0

internal import MeshBasics
internal import MeshCore
internal import MeshReplication
package import MeshRules

/// Reads the feed for a consumer that selects few of its entries, at a cost that follows those.
///
/// It reads every entry until some were wasted. It then looks up the positions of the selected keys
/// in the key index, and reads only those, in the same order. A lookup is abandoned once it costs
/// about as much as the waste so far, so a consumer that lags little never lists a large range.
struct FeedShortcut: Sendable {
    private static let firstLookupAfter: Int = 100
    /// This many rows of the key index cost about as much as one entry, or as starting a range.
    private static let rowsPerEntry: Int = 64
    /// Bounds the memory of a connection. With more selected records, it reads every entry.
    private static let positionsMax: Int = 100_000

    /// The entries that gave no event, since the consumer last caught up.
    var wasted: Int = 0
    private var nextLookupAfter: Int = firstLookupAfter
    /// The unread positions of the selected keys, ascending. They are complete up to
    /// `knownThrough`, because an entry that changes gets a later position.
    private var selected: ArraySlice<FeedPosition> = []
    private var knownThrough: FeedPosition = .beginning

    /// - Parameter end: The end of the feed at some time before `snapshot` was taken.
    mutating func lookUpIfDue(
        _ filter: FeedSubscription.Filter, in snapshot: any RecordSnapshot,
        through end: FeedPosition
    ) throws {
        guard wasted >= nextLookupAfter, selected.isEmpty else { return }
        nextLookupAfter = 2 * wasted
        let budget: Int = min(wasted * Self.rowsPerEntry, Self.positionsMax)
        var found: Set<FeedPosition> = []
        var spent: Int = 0
        defer { ReadMeter.count(records: spent / Self.rowsPerEntry) }
        for scope in try snapshot.feedScopes() where filter.includesScope(scope) {
            for prefix in filter.prefixes(scope) {
                let positions: [FeedPosition] = try snapshot.feedPositions(
                    in: scope, from: prefix, before: prefix + [0xFF], limit: budget - spent)
                spent += positions.count + Self.rowsPerEntry
                guard spent < budget else { return }
                found.formUnion(positions)
            }
        }
        selected = found.filter { $0 <= end }.sorted()[...]
        knownThrough = end
    }

    /// Returns the next entries that may be selected; none at the end of the feed.
    ///
    /// - Parameter position: It advances over the entries that are known not to be selected.
    mutating func entries(
        after position: inout FeedPosition, limit: Int, from snapshot: any RecordSnapshot
    ) throws -> [FeedEntry] {
        selected = selected.drop { [position] in $0 <= position }
        while !selected.isEmpty {
            let entries: [FeedEntry] = try snapshot.feed(at: Array(selected.prefix(limit)))
            if !entries.isEmpty { return entries }
            selected = selected.dropFirst(limit)
        }
        position = max(position, knownThrough)
        let entries: [FeedEntry] = try snapshot.feed(after: position, limit: limit)
        if entries.isEmpty { self = FeedShortcut() }
        return entries
    }
}

extension RecordSnapshot {
    package func feed(at positions: [FeedPosition]) throws -> [FeedEntry] {
        var entries: [FeedEntry] = []
        var bytes: Int = 0
        for position in positions where bytes < StoreLimits.pageBytes {
            guard let entry = try feed(after: position.previous, limit: 1).first,
                entry.position == position
            else { continue }
            entries.append(entry)
            if case .added(_, let version, _) = entry { bytes += version.record.body.count }
        }
        return entries
    }
}
