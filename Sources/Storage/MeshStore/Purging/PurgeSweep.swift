// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules

/// Removes the records on a scope's purge lists, in which the central servers name obsolete
/// records. A list could be forged, so a row may first be hidden, which can be undone, instead of
/// deleted. `PurgeRule` decides which. The changes go to the store's writer in batches (jobs).
struct PurgeSweep {
    private typealias Step = (row: StoredRow, action: PurgeRule.Action)

    private static let restoresPerJob = 256
    private static let cellsPerJob: Int = 256
    /// What one job may write to the write-ahead log. It has to fit on a disk that is nearly full.
    static let bytesPerJob: Int = 2 << 20
    /// The index pages that a row is assumed to change.
    private static let overheadPerRow = 6 << 10

    let writer: StoreWriter
    let scope: Scope
    let rule: PurgeRule
    let lists: ScopePurgeLists
    let scan: ScopeScan

    /// - Parameter onLiveValues: Is told which current values are listed, before any is hidden.
    /// - Returns: False if a listed record stays live, such as a log entry that is still too young
    ///   by this server's clock.
    func run(
        collecting removed: inout PurgeLedger.RemovedRows, onLiveValues: (DotSet) throws -> Void
    ) throws -> Bool {
        var isComplete = true
        for (log, head) in scan.logs {
            guard let listed = lists.dots.logs[log.author] else { continue }
            try scan.read(log, through: min(listed.last, head.frontier)) { page in
                var actions: [Step] = []
                var live = DotSet()
                let rows: [StoredRow] = page.rows.filter { listed.contains($0.sequence) }
                let removedCells: Set<Dot> = try removeCounters(of: rows)
                for row in rows {
                    var action: PurgeRule.Action? = rule.action(for: row)
                    if isCounterCell(row) {
                        action = removedCells.contains(row.version.dot) ? .remove : nil
                    } else if let action {
                        actions.append((row, action))
                    }
                    removed.add(row, action: action)
                    if row.isLive, action == nil { isComplete = false }
                    if row.isLive, action != .remove, row.version.record.kind != .delete {
                        live.append(row.version.dot)
                    }
                }
                if !live.isEmpty { try onLiveValues(live) }
                // A hidden tombstone leaves the change feed, so a consumer with an earlier cursor
                // would miss the deletion. Raising the feed's horizon invalidates such cursors.
                let tombstones = actions.filter {
                    $0.row.isLive && $0.row.version.record.kind == .delete
                }
                if let last = tombstones.map(\.row.position).max() {
                    try writer.purges.raiseHorizon(to: [scope: last])
                }
                // Even without rows, the job deletes empty commits and old empty logs.
                let mayBeEmptyLog = page.rows.isEmpty && scan.endsOfOldLogs[log.author] != nil
                if !actions.isEmpty || page.hasEmptyCommits || mayBeEmptyLog {
                    for part in Self.split(actions) {
                        try writer.purges.run(.rows(log, page.range, part))
                    }
                }
                return true
            }
            // Peers purge the listed records too, so stop trying to repair the corrupt ones.
            if head.firstCorrupt != nil { try writer.purges.run(.abandonRepair(log, listed)) }
        }
        return isComplete
    }

    private func isCounterCell(_ row: StoredRow) -> Bool {
        row.isLive && row.version.merge == .counter && rule.retention != .dropped
    }

    /// Removes the listed cells of each row's counter, whichever logs they are in, and returns
    /// their dots. A counter loses all of them in one transaction, or none.
    private func removeCounters(of rows: [StoredRow]) throws -> Set<Dot> {
        let mayLackLists: Bool =
            lists.newest.map { rule.mayPrecedeOtherLists(arrived: $0.position) } ?? false
        var batches: [[RecordVersion]] = [[]]
        for row in rows where isCounterCell(row) {
            let name = KeyName(scope: scope, key: row.version.record.key)
            let cells: [RecordVersion] = try writer.reader.read {
                try $0.versions(of: name).map(\.version).filter { $0.merge == .counter }
            }
            let listed: [RecordVersion] = cells.filter { lists.dots.contains($0.dot) }
            let old: [RecordVersion] = cells.filter { rule.allowsPurging($0.record, .counter) }
            guard listed.allSatisfy({ rule.allowsPurging($0.record, .counter) }),
                !mayLackLists || old.count == listed.count
            else { continue }
            if batches[batches.count - 1].count >= Self.cellsPerJob { batches.append([]) }
            batches[batches.count - 1] += listed
        }
        for cells in batches where !cells.isEmpty { try writer.purges.run(.cells(scope, cells)) }
        return Set(batches.joined().map(\.dot))
    }

    /// What a change to a row counts against `bytesPerJob`.
    static func cost(of row: StoredRow) -> Int { row.bytes.count + overheadPerRow }

    /// Splits the steps into batches of about `bytesPerJob`. No steps give one empty batch.
    private static func split(_ steps: [Step]) -> [[Step]] {
        var (parts, byteCount): ([[Step]], Int) = ([[]], 0)
        for step in steps {
            if byteCount >= bytesPerJob {
                parts.append([])
                byteCount = 0
            }
            parts[parts.count - 1].append(step)
            byteCount += cost(of: step.row)
        }
        return parts
    }

    /// Restores the hidden rows that are no longer listed, because the list's author was revoked.
    /// Values in `blocklist` stay hidden: they are known to be obsolete, or may be listed again.
    func restoreUnlisted(except blocklist: DotSet) throws {
        // A hidden row is stored as if a record of a placeholder author had superseded it.
        let placeholderLog = LogName(scope: scope, author: PurgeJob.placeholderSuccessor.author)
        var reads = ReadSet()
        reads.supersededByRange[placeholderLog] = 1...PurgeJob.placeholderSuccessor.sequence
        let hidden = try writer.reader.read {
            try $0.fetch(reads).supersededByRange[placeholderLog] ?? []
        }
        var toRestore = hidden.filter { row in
            !lists.dots.contains(row.version.dot)
                && (row.version.record.kind == .delete || !blocklist.contains(row.version.dot))
        }[...]
        while !toRestore.isEmpty {
            try writer.purges.run(.restore(Array(toRestore.prefix(Self.restoresPerJob))))
            toRestore = toRestore.dropFirst(Self.restoresPerJob)
        }
    }
}
