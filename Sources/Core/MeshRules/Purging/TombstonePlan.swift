// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// Selects old tombstones, and everything that they can have superseded, for the purge lists: the
/// replicated lists of records that every server removes. *Old* means that a row arrived here, or
/// was superseded, at least one retention period ago.
///
/// Suppose that tombstone B:7 deleted the value A:3. If only B:7 were purged, a server that was
/// offline could bring A:3 back. So both are listed, and servers may be offline for any time.
package struct TombstonePlan: PurgePlan {
    /// The maximum number of deleted keys in one round.
    package static let keysMax = 100_000

    private struct Log {
        /// Sequence numbers without a row, or with one that was superseded long ago.
        var obsolete = SequenceSet()
        var scanned: UInt64 = 0
        var old: UInt64 = 0
    }

    private let rule: PurgeRule
    private let period: Duration
    private let generations: ScopeGenerations
    private let isSettled: (Author) -> Bool
    private var logs: [Author: Log] = [:]
    /// For each deleted key: its tombstones, and their merged version vector (`ends`), which gives
    /// the last record of each log that they may have superseded.
    private var deleted: [RecordKey: (tombstones: [Dot], ends: [Dot])] = [:]
    /// The store's quota for superseded rows limits the size of this array.
    private var recent: [(key: RecordKey, dot: Dot)] = []

    /// - Parameter isUpToDate: Whether this server has received all of an author's log, so that any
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

    /// Takes the next row of a log. Returns false at a young live row, which ends that log's scan.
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

    private mutating func consider(_ state: KeyState) {
        let isDeleted = state.stored.allSatisfy {
            $0.record.kind == .delete && rule.age(of: $0.record, at: $0.position) >= period
        }
        guard isDeleted else { return }
        let named = state.stored.flatMap { $0.record.context.dots + [$0.dot] }
        deleted[state.key] = (state.stored.map(\.dot), Context(named).dots)
    }

    /// Marks the sequence numbers from the last row up to `frontier` as obsolete: they have no row.
    package mutating func finish(_ author: Author, frontier: UInt64) {
        let scanned = logs[author]?.scanned ?? 0
        guard frontier > scanned else { return }
        logs[author, default: Log()].obsolete.append((scanned + 1)...frontier)
        logs[author]?.scanned = frontier
    }

    /// The sequence numbers to list. A deleted key is included only if the scan has covered all
    /// that its tombstones may have superseded.
    package var additions: [Author: SequenceSet] {
        var bounds = logs.mapValues(\.old)
        var extra: [Author: [ClosedRange<UInt64>]] = [:]
        var collected: Set<RecordKey> = []
        // A node's log can continue its earlier logs, the ancestors. A version vector that names
        // the log covers those too, so they must be fully scanned as well.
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
