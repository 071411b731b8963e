// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// Selects old tombstones and the records that they may have superseded. The centre adds the
/// selection to the purge lists, which tell every server what to remove. A row is *old* if it
/// arrived at this server, or was superseded, at least one retention period ago.
///
/// Suppose that tombstone B:7 deleted the value A:3. If only B:7 were purged, a server that was
/// offline could bring A:3 back. So both are listed, and servers may be offline for any time. See
/// the article `Purging`.
///
/// The cells of an idle counter are selected like the tombstones of a deleted key: all or none.
package struct TombstonePlan: PurgePlan {
    /// The maximum number of deleted keys in one round.
    package static let keysMax = 100_000

    private struct LogScan {
        /// Sequence numbers without a row, or with one that was superseded long ago.
        var obsolete = SequenceSet()
        var scannedThrough: UInt64 = 0
        var lastOldSequence: UInt64 = 0
    }

    private let rule: PurgeRule
    private let retention: Duration
    private let keyEnd: KeyEnd
    private let generations: ScopeGenerations
    private let isUpToDate: (Author) -> Bool
    private var logs: [Author: LogScan] = [:]
    /// The tombstones of each deleted key. `vector` merges the version vectors of the tombstones:
    /// for each log, the last record that the deletion may have superseded.
    private var deletedKeys: [RecordKey: (tombstones: [Dot], vector: [Dot])] = [:]
    /// The store's quota for superseded rows limits the size of this array.
    private var recentlySuperseded: [(key: RecordKey, dot: Dot)] = []

    /// - Parameter isUpToDate: Whether this server has all of an author's log intact, so that any
    ///   missing record must have been superseded.
    package init(
        _ rule: PurgeRule, period: Duration, keyEnd: KeyEnd, generations: ScopeGenerations,
        isUpToDate: @escaping (Author) -> Bool
    ) {
        (self.rule, self.retention) = (rule, period)
        self.keyEnd = keyEnd
        (self.generations, self.isUpToDate) = (generations, isUpToDate)
    }

    /// Whether deleted keys were left for another round.
    package var isFull: Bool { deletedKeys.count >= Self.keysMax }

    /// Takes the next row of a log. Returns false at a young live row, which ends that log's scan.
    /// `versions` reads all versions of the row's key, and is called only if it may have ended.
    package mutating func add(_ row: StoredRow, versions: () throws -> KeyState?) rethrows -> Bool {
        let (dot, record) = (row.version.dot, row.version.record)
        let isOld = rule.age(of: row) >= retention
        advance(dot.author, frontier: dot.sequence - 1)
        if row.isLive, !isOld { return false }
        logs[dot.author, default: LogScan()].scannedThrough = dot.sequence
        if isOld { logs[dot.author]?.lastOldSequence = dot.sequence }
        if !row.isLive, isOld {
            logs[dot.author]?.obsolete.append(dot.sequence...dot.sequence)
        } else if !row.isLive {
            recentlySuperseded.append((record.key, dot))
        } else if keyEnd.admits(record, row.version.merge), !isFull, deletedKeys[record.key] == nil,
            let state = try versions()
        {
            addIfLongDeleted(state)
        }
        return true
    }

    private mutating func addIfLongDeleted(_ state: KeyState) {
        guard state.stored.allSatisfy({ rule.age(of: $0.record, at: $0.position) >= retention }),
            let coveredDots = keyEnd.lastDots(of: state.stored, under: rule)
        else { return }
        deletedKeys[state.key] = (state.stored.map(\.dot), Context(coveredDots).dots)
    }

    /// Marks the sequence numbers from the last row up to `frontier` as obsolete: they have no row.
    package mutating func advance(_ author: Author, frontier: UInt64) {
        let scannedThrough = logs[author]?.scannedThrough ?? 0
        guard frontier > scannedThrough else { return }
        logs[author, default: LogScan()].obsolete.append((scannedThrough + 1)...frontier)
        logs[author]?.scannedThrough = frontier
    }

    /// The sequence numbers to list. A deleted key is included only if the scan has covered all
    /// that its tombstones may have superseded.
    package var additions: [Author: SequenceSet] {
        // Each log's obsolete sequence numbers are listed up to this bound.
        var purgeThrough = logs.mapValues(\.lastOldSequence)
        // A namespace whose keys never expire then gets no list.
        if case .expiry = keyEnd { purgeThrough = [:] }
        var rowsOfPurgedKeys: [Dot] = []
        var purgedKeys: Set<RecordKey> = []
        // A log can continue earlier logs of the same node, called ancestors. A version vector that
        // names the log also covers the ancestors, so the scan must have covered the ancestors too.
        var areAncestorsScanned: [Author: Bool] = [:]
        for (key, (tombstones, vector)) in deletedKeys {
            for end in vector where areAncestorsScanned[end.author] == nil {
                areAncestorsScanned[end.author] = generations.ancestors(of: end.author).allSatisfy(
                    isScanned)
            }
            guard vector.allSatisfy({ isScanned($0) && areAncestorsScanned[$0.author] == true })
            else { continue }
            purgedKeys.insert(key)
            for end in vector {
                purgeThrough[end.author] = max(purgeThrough[end.author] ?? 0, end.sequence)
            }
            rowsOfPurgedKeys += tombstones
        }
        for end in areAncestorsScanned.filter(\.value).keys.flatMap(generations.ancestors) {
            purgeThrough[end.author] = max(purgeThrough[end.author] ?? 0, end.sequence)
        }
        rowsOfPurgedKeys += recentlySuperseded.filter { purgedKeys.contains($0.key) }.map(\.dot)
        let rowsByAuthor: [Author: [Dot]] = Dictionary(grouping: rowsOfPurgedKeys, by: \.author)
        var additions: [Author: SequenceSet] = [:]
        for (author, log) in logs where isUpToDate(author) {
            let rows: [Dot] = rowsByAuthor[author] ?? []
            additions[author] = log.obsolete.prefix(through: purgeThrough[author] ?? 0)
                .union(SequenceSet(rows.map { $0.sequence...$0.sequence }))
        }
        return additions
    }

    /// Whether every record of a log up to `end` was either scanned or is known to be superseded.
    private func isScanned(_ end: Dot) -> Bool {
        end.sequence <= min(logs[end.author]?.scannedThrough ?? 0, RuleLimits.purgedSequenceMax)
            && isUpToDate(end.author)
    }
}
