// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshTrust

/// The cursor of a `FleetFeed`: a comma-separated `RANGE=CURSOR` for each shard's hash range.
///
/// A shard's cursor is valid only for the range that it was issued for. After a range is split, its
/// cursor is dropped, and the new owners resume from the consumer's per-log progress.
struct FleetCursor: Equatable {
    private var cursors: [SiteRange: String] = [:]

    /// Keeps the parts of `text` that belong to `ranges`. A plain cursor belongs to all slots.
    init(_ text: String?, ranges: [SiteRange]) throws {
        for part in (text ?? "").split(separator: ",") {
            let halves = part.split(separator: "=", maxSplits: 1)
            guard let range = halves.count == 2 ? SiteRange(halves[0]) : .all,
                let cursor = halves.last
            else {
                throw Problem(
                    .badCursor,
                    "the progress has a malformed cursor: '\(part)'; send it as the pages gave it")
            }
            cursors[range] = String(cursor)
        }
        cursors = cursors.filter { ranges.contains($0.key) }
    }

    subscript(range: SiteRange) -> String? {
        get { cursors[range] }
        set { cursors[range] = newValue }
    }

    var text: String {
        cursors[.all] ?? cursors.map { "\($0.key)=\($0.value)" }.sorted().joined(separator: ",")
    }

    /// One range's part of a request.
    func request(_ whole: FeedRequest, for range: SiteRange) -> FeedRequest {
        var part = whole
        if whole.progress?.cursor?.isEmpty == false { part.start = nil }
        part.progress = whole.progress.map { progress in
            // A malformed name stays, so that it is refused.
            let scopes = progress.scopes.filter { Scope($0.key).map(range.feeds) ?? true }
            return FeedProgress(cursor: cursors[range], scopes: scopes)
        }
        return part
    }
}
