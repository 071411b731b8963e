// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// Selects old tombstones, and everything that they can have superseded, for the purge lists: the
/// replicated lists of records that every server removes.
///
/// A server that has missed a tombstone then learns from the list that its value is obsolete, so it
/// may be offline for any time. See the article `Purging`.
package struct TombstonePlan: PurgePlan {
    /// The maximum number of deleted keys in one round.
    package static let keysMax = 100_000

    private struct Log {
        /// Sequence numbers without a row, or with one that was superseded long ago.
        var obsolete = SequenceSet()
        /// The plan has seen every row up to here.
        var scanned: UInt64 = 0
        /// The last sequence number that is known to have been written a period ago.
        var old: UInt64 = 0
    }

    private let rule: PurgeRule
    private let period: Duration
    private let generations: ScopeGenerations
    private let isSettled: (Author) -> Bool
    private var logs: [Author: Log] = [:]
    /// For each deleted key: its tombstones, and the last record of each log that they may replace.
    private var deleted: [RecordKey: (tombstones: [Dot], ends: [Dot])] = [:]
    /// Rows that were superseded recently. The store's quota for such rows limits their number.
    private var recent: [(key: RecordKey, dot: Dot)] = []

    /// - Parameter isSettled: Whether this server is up to date with an author's log, so that any
    ///   missing record must have been superseded.
    package init(
        _ rule: PurgeRule, period: Duration, generations: ScopeGenerations,
        isSettled: @escaping (Author) -> Bool
    ) {
        (self.rule, self.period, self.generations, self.isSettled) = (
            rule, period, generations, isSettled
        )
    }

    /// Whether deleted keys were left for another round.
    package var isFull: Bool { deleted.count >= Self.keysMax }

    package mutating func add(_ row: StoredRow, versions: () throws -> KeyState?) rethrows -> Bool {
        let (dot, record) = (row.held.dot, row.held.record)
        let isOld = rule.age(of: row) >= period
        finish(dot.author, frontier: dot.sequence - 1)
        if row.isLive, !isOld { return false }
        logs[dot.author, default: Log()].scanned = dot.sequence
        if isOld { logs[dot.author]?.old = dot.sequence }
        if !row.isLive, isOld {
            logs[dot.author]?.obsolete.append(dot.sequence...dot.sequence)
        } else if !row.isLive {
            recent.append((record.key, dot))
        } else if record.kind == .delete, !isFull, deleted[record.key] == nil,
            let state = try versions()
        {
            consider(state)
        }
        return true
    }

    /// A key qualifies if it has nothing but old tombstones.
    private mutating func consider(_ state: KeyState) {
        let isDeleted = state.stored.allSatisfy {
            $0.record.kind == .delete && rule.age(of: $0.record, at: $0.position) >= period
        }
        guard isDeleted else { return }
        let named = state.stored.flatMap { $0.record.context.dots + [$0.dot] }
        deleted[state.key] = (state.stored.map(\.dot), Context(named).dots)
    }

    package mutating func finish(_ author: Author, frontier: UInt64) {
        let scanned = logs[author]?.scanned ?? 0
        guard frontier > scanned else { return }
        logs[author, default: Log()].obsolete.append((scanned + 1)...frontier)
        logs[author]?.scanned = frontier
    }

    package var additions: [Author: SequenceSet] {
        var bounds = logs.mapValues(\.old)
        var extra: [Author: [ClosedRange<UInt64>]] = [:]
        var collected: Set<RecordKey> = []
        // A tombstone also supersedes records in a log's lineage: the node's earlier logs, which
        // that log continues. This caches whether `isKnown` holds for all of those logs.
        var isLineageKnown: [Author: Bool] = [:]
        for (key, (tombstones, ends)) in deleted {
            for end in ends where isLineageKnown[end.author] == nil {
                isLineageKnown[end.author] = generations.ancestors(of: end.author).allSatisfy(
                    isKnown)
            }
            guard ends.allSatisfy({ isKnown($0) && isLineageKnown[$0.author] == true }) else {
                continue
            }
            collected.insert(key)
            for end in ends { bounds[end.author] = max(bounds[end.author] ?? 0, end.sequence) }
            for dot in tombstones {
                extra[dot.author, default: []].append(dot.sequence...dot.sequence)
            }
        }
        for end in isLineageKnown.filter(\.value).keys.flatMap(generations.ancestors) {
            bounds[end.author] = max(bounds[end.author] ?? 0, end.sequence)
        }
        for (key, dot) in recent where collected.contains(key) {
            extra[dot.author, default: []].append(dot.sequence...dot.sequence)
        }
        var additions: [Author: SequenceSet] = [:]
        for (author, log) in logs where isSettled(author) {
            additions[author] = log.obsolete.prefix(through: bounds[author] ?? 0)
                .union(SequenceSet(extra[author] ?? []))
        }
        return additions
    }

    /// Whether every record of a log up to `end` was either scanned or is known to be superseded.
    private func isKnown(_ end: Dot) -> Bool {
        end.sequence <= min(logs[end.author]?.scanned ?? 0, RuleLimits.purgedSequenceMax)
            && isSettled(end.author)
    }
}
