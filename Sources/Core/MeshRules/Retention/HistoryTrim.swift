// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Drops the oldest superseded records of the buckets that exceed their quota.
///
/// Superseded records are retained so that a revoked server's overwrites can be undone. A bucket
/// (`UndoBucket`) is the group of such records with the same author and the same superseding node.
struct HistoryTrim {
    private enum Phase {
        /// Waits for the oldest records of the buckets. The payload is each bucket's excess.
        case selecting([UndoBucket: UndoUsage])
        /// Waits for the commits of the selected records.
        case dropping([SupersededRow])
    }

    private var phase: Phase
    let initialReads: ReadSet
    private(set) var trimmedLogs: Set<LogName> = []

    /// Whether enough has accumulated to make a trim worthwhile.
    static func isDue(in work: Workspace, _ context: RuleContext) -> Bool {
        work.undoClassUsage.contains { undoClass, usage in
            let capacity: UndoUsage = undoClass.capacity(dividedBy: context.undoDivisor)
            return usage.rows > capacity.rows + Trim.slack / context.undoDivisor
                || usage.bytes > capacity.bytes + capacity.bytes / 64
        }
    }

    /// Returns nil if every bucket is within its quota.
    init?(_ buckets: [UndoBucket: UndoUsage], _ context: RuleContext) {
        var excess: [UndoBucket: UndoUsage] = [:]
        var reads = ReadSet()
        for undoClass in UndoClass.allCases {
            let over = Trim.excess(
                of: buckets.filter { $0.key.undoClass == undoClass },
                capacity: undoClass.capacity(dividedBy: context.undoDivisor))
            excess.merge(over) { first, _ in first }
            for (bucket, rows) in Trim.rows(of: over) {
                guard let usage = buckets[bucket], let surplus = over[bucket] else { continue }
                reads.oldestSuperseded[bucket] = min(
                    rows, Trim.rowEstimate(for: surplus, of: usage))
            }
        }
        if reads.oldestSuperseded.isEmpty { return nil }
        phase = .selecting(excess)
        self.initialReads = reads
    }

    /// Runs the current phase. Returns what the next one reads, or nil when the job is done.
    mutating func resume(in work: inout Workspace) -> ReadSet? {
        switch phase {
        case .selecting(let excess): return select(excess, in: work)
        case .dropping(let selected):
            remove(selected, in: &work)
            work.counts.supersededTrimmed += selected.count
            return nil
        }
    }

    private mutating func select(_ excess: [UndoBucket: UndoUsage], in work: Workspace) -> ReadSet {
        var excess = excess
        var reads = ReadSet()
        var selected: [SupersededRow] = []
        for row in work.oldestSuperseded {
            guard let over = excess[row.bucket], over.rows > 0 || over.bytes > 0 else { continue }
            excess[row.bucket] = UndoUsage(rows: over.rows - 1, bytes: over.bytes - row.byteCount)
            selected.append(row)
            reads.commitsWithoutRows[row.log, default: []].append(row.sequence...row.sequence)
        }
        phase = .dropping(selected)
        return reads
    }

    private mutating func remove(_ selected: [SupersededRow], in work: inout Workspace) {
        var removed: [LogName: [UInt64: Digest]] = [:]
        for row in selected {
            work.removeSuperseded(row.log, row.sequence)
            removed[row.log, default: [:]][row.sequence] = row.id
        }
        for (log, ids) in removed.sorted(by: { $0.key < $1.key }) {
            for commit in work.commits(of: log, overlapping: 1...Dot.sequenceMax) {
                work.shrink(commit, without: ids)
            }
        }
        trimmedLogs = Set(removed.keys)
    }
}
