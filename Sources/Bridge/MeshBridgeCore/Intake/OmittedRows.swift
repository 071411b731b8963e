// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshTrust

/// Describes the rows that a source has passed since its last snapshot began, and that have neither
/// a current record nor a dead letter. They are still in their table, so a snapshot recovers any
/// number of them. This value decides when one is worthwhile, and is stored in the mesh.
package struct OmittedRows: Codable, Equatable, Sendable {
    /// The unavailable shards of the centre. Their sites get no writes until the next snapshot.
    package private(set) var shards: [MissingRange]
    /// Whether a refused row found the dead letters at their limit.
    package var exceedsLetters: Bool

    package init(shards: [MissingRange] = [], exceedsLetters: Bool = false) {
        self.shards = shards
        self.exceedsLetters = exceedsLetters
    }

    package var shardWarning: String? {
        shards.first.map { "\($0.message); a snapshot updates its sites when it returns" }
    }

    package var letterWarning: String? {
        guard exceedsLetters else { return nil }
        return "the dead letters have reached their limit, so some refused rows have none; "
            + "a snapshot retries those once half of the letters are gone"
    }

    package mutating func add(_ missing: [MissingRange]) {
        shards += missing.filter { new in !shards.contains { $0.range == new.range } }
    }

    /// Whether a write must be left to the snapshot. Every shard stores the centre's own site.
    package func covers(_ write: MappedWrite, ownSite: String) -> Bool {
        guard let site = write.site, site != ownSite else { return false }
        return Self.ranges(of: shards).contains { $0.contains(site: site) }
    }

    /// Whether a snapshot would recover rows, given the shards that are unavailable now and the
    /// number of parts that the dead letters occupy.
    package func isSnapshotDue(missing: [MissingRange], letterParts: Int) -> Bool {
        if exceedsLetters, letterParts <= DeadLetterIndex.partsMax / 2 { return true }
        let unavailable: [SiteRange] = Self.ranges(of: missing)
        return Self.ranges(of: shards).contains { !$0.isCovered(by: unavailable) }
    }

    private static func ranges(of shards: [MissingRange]) -> [SiteRange] {
        shards.map { SiteRange($0.range) ?? .all }
    }
}
