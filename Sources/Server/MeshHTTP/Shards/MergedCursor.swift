// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshTrust

/// The cursor of a change feed that spans the shards of the centre, each of which owns a hash range
/// of sites. Its text is a comma-separated `RANGE=CURSOR` for each range.
///
/// A cursor is valid only for its exact range. After a split it is dropped, and the new owners
/// resume from the per-log progress that the consumer also sends.
struct MergedCursor: Equatable {
    private var cursors: [SiteRange: String] = [:]

    /// Keeps the parts of `text` that belong to `ranges`. A bare cursor covers all sites.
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

    /// Narrows a request to the cursor and the scopes of one range.
    func request(_ whole: FeedRequest, for range: SiteRange) -> FeedRequest {
        var part = whole
        if whole.progress?.cursor?.isEmpty == false { part.start = nil }
        part.progress = whole.progress.map { progress in
            // Keep a malformed scope name, so that validation reports it.
            let scopes = progress.scopes.filter { Scope($0.key).map(range.feeds) ?? true }
            return FeedProgress(cursor: cursors[range], scopes: scopes)
        }
        return part
    }
}
