// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// The commits of one log, sorted by their first sequence number.
///
/// A transaction that fills a new server holds thousands and looks up each, so nothing here scans.
extension [StoredCommit] {
    /// Commits of one log do not overlap, so they are sorted by their last sequence number too.
    func overlapping(_ range: ClosedRange<UInt64>) -> [StoredCommit] {
        let start = partitionPoint { $0.header.last >= range.lowerBound }
        return Array(self[start...].prefix { $0.header.first <= range.upperBound })
    }

    /// Inserts a commit, or replaces the one with the same first sequence number.
    mutating func put(_ commit: StoredCommit) {
        remove(first: commit.header.first)
        insert(commit, at: partitionPoint { $0.header.first > commit.header.first })
    }

    mutating func remove(first: UInt64) {
        let index = partitionPoint { $0.header.first >= first }
        if index < count, self[index].header.first == first { remove(at: index) }
    }
}
