// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshTrust

/// The cursor of a feed of all partitions: `RANGE=CURSOR` for each range, joined by commas.
///
/// A cursor vouches for the scopes that its server supplied, and the range decides which those
/// are. After a split no cursor fits, and the new owners resume from the consumer's frontiers.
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
