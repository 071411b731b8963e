// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// One transaction of the background task that permanently removes records. The task removes the
/// records on the centre's *purge lists*, and the keys that an operator has ordered erased.
///
/// A live value on a purge list is first only *hidden*: it is marked as superseded, so that it can
/// be restored if the list's author is revoked. Jobs are planned from an earlier snapshot, so a row
/// that has changed since then is left alone.
package enum PurgeJob: Sendable {
    /// Hides or removes rows within a range of a log, and drops the commits that have none left.
    case rows(LogName, ClosedRange<UInt64>, [(row: StoredRow, action: PurgeRule.Action)])
    /// Removes the cells of counters together, because a part of them has a wrong sum.
    case cells(Scope, [RecordVersion])
    /// Restores hidden rows that no list names any more.
    case restore([ScopedVersion])
    /// Marks corrupt records as repaired because they are purged, so no peer would resend them.
    case abandonRepair(LogName, SequenceSet)
    /// Marks corrupt records as repaired because they are superseded, and removes their rows. A
    /// record that has become live again keeps its mark.
    case closeHoles(LogName, SequenceSet)
    /// Replaces a commit that lost a fork with a copy that lacks the erased records.
    case replaceLoser(Digest, with: CommitsMessage)
    /// Rewrites a page of `DiscardArchive`, which keeps records removed by revocations and forks.
    case replaceArchivePage(page: Int, old: [UInt8]?, new: [UInt8])
    /// Deletes the change feed's entries about removed records, in one scope or in all.
    case removeFeedNotices(of: Scope?, through: FeedPosition)
    /// Stores the purger's progress.
    case metadata(String, [UInt8])
    case metadataBatch([String: [UInt8]])

    /// A superseded row must name its successor. Hidden rows name this dot of a nonexistent node.
    package static let placeholderSuccessor = Dot(
        author: Author(node: NodeID(.zero), generation: WriterGeneration(0)), sequence: 1)

    func addReads(to reads: inout ReadSet) {
        switch self {
        case .rows(let log, let range, _):
            reads.commits[log, default: []].append(range)
            reads.records[log, default: []].append(range)
        case .cells(let scope, let cells):
            for dot in cells.map(\.dot) {
                let log = LogName(scope: scope, author: dot.author)
                reads.commits[log, default: []].append(dot.sequence...dot.sequence)
                reads.records[log, default: []].append(dot.sequence...dot.sequence)
            }
        case .closeHoles(let log, let holes):
            reads.commits[log, default: []] += holes.ranges
            reads.records[log, default: []] += holes.ranges
        case .restore(let hidden):
            for row in hidden {
                let sequence: UInt64 = row.version.dot.sequence
                reads.records[row.log, default: []].append(sequence...sequence)
                reads.add(keyOf: row)
            }
        case .replaceArchivePage(let page, _, _):
            reads.metadata.formUnion([
                DiscardArchive.metadataKey, DiscardArchive.metadataKey(ofPage: page),
            ])
        case .abandonRepair, .replaceLoser, .removeFeedNotices, .metadata, .metadataBatch: break
        }
    }

    func removesCell(of author: Author) -> Bool {
        guard case .cells(_, let cells) = self else { return false }
        return cells.contains { $0.dot.author == author }
    }

    /// Returns the logs that may have lost their last records.
    func apply(in work: inout Workspace) -> [LogName] {
        switch self {
        case .rows(let log, let range, let rows):
            Self.purge(rows, within: range, of: log, in: &work)
            return [log]
        case .cells(let scope, let cells):
            let logs: [LogName] = Set(cells.map { LogName(scope: scope, author: $0.dot.author) })
                .sorted()
            for log in logs { Self.remove(cells, from: log, in: &work) }
            return logs
        case .restore(let hidden):
            for row in hidden where Self.isStored(row.version, isLive: false, of: row.log, in: work)
            {
                if work.restore(row) { work.counts.recordsRestored += 1 }
            }
        case .abandonRepair(let log, let set):
            for range in set.ranges { work.change(.markRepaired(log, range)) }
        case .closeHoles(let log, let holes):
            for range in holes.ranges { Self.closeHoles(range, of: log, in: &work) }
            return [log]
        case .replaceLoser(let hash, let message):
            work.change(.removeLosingCommit(hash))
            work.change(.storeLosingCommit(hash, of: message.author.node, message))
        case .replaceArchivePage(let page, let old, let new):
            DiscardArchive.replace(page, old: old, new: new, in: &work)
        case .removeFeedNotices(let scope, let position):
            work.change(.removeFeedNotices(of: scope, through: position))
        case .metadata(let name, let value): work.change(.setMetadata(name, value))
        case .metadataBatch(let values):
            for name in values.keys.sorted() { work.change(.setMetadata(name, values[name] ?? [])) }
        }
        return []
    }

    private static func remove(
        _ cells: [RecordVersion], from log: LogName, in work: inout Workspace
    ) {
        var removed: [UInt64: Digest] = [:]
        for cell in cells
        where cell.dot.author == log.author && isStored(cell, isLive: true, of: log, in: work) {
            work.remove(log, cell.dot.sequence)
            removed[cell.dot.sequence] = cell.id
        }
        guard let first = removed.keys.min(), let last = removed.keys.max() else { return }
        shrinkCommits(first...last, of: log, without: removed, in: &work)
    }

    private static func purge(
        _ rows: [(row: StoredRow, action: PurgeRule.Action)], within range: ClosedRange<UInt64>,
        of log: LogName, in work: inout Workspace
    ) {
        var removed: [UInt64: Digest] = [:]
        for (row, action) in rows {
            switch action {
            case .hide where isStored(row.version, isLive: true, of: log, in: work):
                work.supersede(row.version, in: log.scope, by: placeholderSuccessor)
                guard row.version.record.kind == .put else { continue }
                work.change(
                    .reportKeyChange(KeyName(scope: log.scope, key: row.version.record.key)))
            case .remove
            where isStored(row.version, isLive: false, of: log, in: work)
                || (row.isLive && isStored(row.version, isLive: true, of: log, in: work)):
                work.remove(log, row.sequence)
                removed[row.sequence] = row.id
            case .hide, .remove: continue
            }
        }
        shrinkCommits(range, of: log, without: removed, in: &work)
    }

    private static func shrinkCommits(
        _ range: ClosedRange<UInt64>, of log: LogName, without removed: [UInt64: Digest],
        in work: inout Workspace
    ) {
        work.counts.purged += removed.count
        // A commit keeps the hash of each removed record, so that its signature still verifies.
        for commit in work.commits(of: log, overlapping: range) {
            work.shrink(commit, without: removed)
        }
    }

    private static func closeHoles(
        _ range: ClosedRange<UInt64>, of log: LogName, in work: inout Workspace
    ) {
        var removed: [UInt64: Digest] = [:]
        var live: [ClosedRange<UInt64>] = []
        for (version, isLive) in work.records(of: log, in: range) {
            let sequence: UInt64 = version.dot.sequence
            if isLive {
                live.append(sequence...sequence)
            } else {
                // The scrub would report a row again whose signed commit is lost.
                work.remove(log, sequence)
                removed[sequence] = version.id
            }
        }
        for closed in SequenceSet([range]).subtracting(SequenceSet(live)).ranges {
            work.change(.markRepaired(log, closed))
        }
        if !removed.isEmpty { shrinkCommits(range, of: log, without: removed, in: &work) }
    }

    private static func isStored(
        _ version: RecordVersion, isLive: Bool, of log: LogName, in work: Workspace
    ) -> Bool {
        work.records(of: log, in: version.dot.sequence...version.dot.sequence)
            .contains { $0.version.id == version.id && $0.isLive == isLive }
    }
}
