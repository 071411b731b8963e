// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// This server's latest commits. Only these can be acknowledged without a barrier.
struct RecentCommits: Sendable {
    struct Entry: Sendable {
        let header: CommitHeader
        /// Whether the broadcast had every record. It omits those that later ones in it supersede.
        let isWhole: Bool
    }

    /// The log of each entry in `entries`, oldest first.
    private var evictionOrder: ArraySlice<LogName> = []
    private var entries: [LogName: ArraySlice<Entry>] = [:]

    mutating func add(_ commit: Commit) {
        let header: CommitHeader = commit.header
        evictionOrder.append(header.log)
        entries[header.log, default: []].append(
            Entry(header: header, isWhole: commit.records.count == header.count))
        guard evictionOrder.count > AckTracker.commitsMax, let oldest = evictionOrder.popFirst()
        else { return }
        _ = entries[oldest]?.popFirst()
        if entries[oldest]?.isEmpty == true { entries[oldest] = nil }
    }

    func commit(of log: LogName, at sequence: UInt64) -> Entry? {
        guard let list = entries[log] else { return nil }
        let index = list.partitionPoint { $0.header.last >= sequence }
        guard index < list.endIndex, list[index].header.range.contains(sequence) else { return nil }
        return list[index]
    }
}
