// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Detects requests that two servers have applied, by examining a neighbour's commit before it is
/// merged. `RetryRepair` collects the findings.
///
/// For example, a client writes at server A, gets no response, and retries at its neighbour B. Both
/// *attempts* are applied. When A's commit reaches B, its records carry a request ID for which B
/// already has an idempotency entry.
///
/// Counters work differently. Each node keeps its own record of a counter, called a *cell*. The
/// cell has the node's total and lists the IDs of recent increments. While A and B both list an ID,
/// readers count the increment once. Old IDs drop out of the lists, so A or B must eventually
/// *cancel* the duplicate by subtracting the amount.
struct RetryDetection {
    /// For each counter, the latest examined cells of the commit's author.
    typealias LastCells = [RecordKey: [RecordVersion]]

    /// An increment that the cell at `dot` is the first to list.
    struct NewIncrement {
        let key: RecordKey
        let increment: Increment
        let dot: Dot
        /// How many increments that cell's generation has made, if this is a recent one of them.
        let ordinal: UInt64?
    }

    let admitted: AdmittedCommit
    let work: Workspace
    /// The log position (author and sequence number) after this node's last signed record.
    let nextLocalDot: Dot

    private var header: CommitHeader { admitted.commit.header }

    /// When and where the commit's author began to apply each request, by request ID.
    var attemptsByID: [[UInt8]: RequestAttempts] {
        var attemptsByID: [[UInt8]: RequestAttempts] = [:]
        for (sequence, record) in zip(admitted.commit.sequences, admitted.records) {
            guard let fingerprint = RequestFingerprint(record.extensions),
                let request = RequestInfo(record.extensions), attemptsByID[request.id] == nil
            else { continue }
            // A reassertion is a copy of an earlier record, so the request began at the original.
            let firstDot =
                Reassertion(record.extensions)?.original.dot
                ?? Dot(author: header.author, sequence: sequence)
            // A write counts as later than the request if the write's version vector covers any of
            // `startDots`. The repair preserves these later writes. Each field has a separate
            // version vector, so a write to another field would not cover `firstDot`. Add
            // `nextLocalDot`, so that all future writes of this node count as later.
            let startDots =
                switch admitted.merge {
                case .register: [firstDot]
                case .fields: [firstDot, nextLocalDot]
                case .log, .counter: [Dot]()
                }
            attemptsByID[request.id] = RequestAttempts(
                fingerprint: fingerprint, firstStamp: record.stamp, startDots: startDots)
        }
        return attemptsByID
    }

    /// Adds to `repair` the commit's requests that another author has applied too.
    ///
    /// - Returns: How many requests are too old to check.
    func findDuplicateRequests(
        _ attemptsByID: [[UInt8]: RequestAttempts], for repair: inout RetryRepair
    ) -> Int {
        guard admitted.merge == .register || admitted.merge == .fields else { return 0 }
        var unverified = 0
        var duplicateIDs: Set<[UInt8]> = []
        for (request, incoming) in attemptsByID {
            let stored = RequestIdentity.appliedKeys(request, in: header.scope)
                .compactMap { work.idempotencyEntry($0)?.attempts }
            if stored.isEmpty, isTooOldToCheck(incoming.firstStamp) { unverified += 1 }
            let byOtherAuthors = stored.filter {
                $0.fingerprint == incoming.fingerprint && $0.firstAuthor != incoming.firstAuthor
            }
            if byOtherAuthors.isEmpty { continue }
            let entryKey = RequestIdentity.duplicateKey(request, in: header.scope)
            let earlier = repair.attempts[entryKey].map { [$0] } ?? []
            repair.attempts[entryKey] = (byOtherAuthors + earlier).reduce(incoming) {
                $1.merging($0)
            }
            duplicateIDs.insert(request)
        }
        for record in admitted.records where !duplicateIDs.isEmpty {
            guard let request = RequestInfo(record.extensions), duplicateIDs.contains(request.id)
            else { continue }
            repair.valueKeys.insert(KeyName(scope: header.scope, key: record.key))
        }
        return unverified
    }

    /// Compares each cell with its previous version, and adds possible duplicates to `repair`.
    ///
    /// - Parameter previous: Cells that were examined but are not stored. Others are looked up.
    /// - Returns: The new increments, and how many are too old to check.
    func findIncrements(
        after previous: inout LastCells, for repair: inout RetryRepair
    ) -> (new: [NewIncrement], unverified: Int) {
        let commitNode = header.author.node
        var new: [NewIncrement] = []
        var unverified = 0
        for version in admitted.versions {
            guard let cell = version.cell else { continue }
            let counter = KeyName(scope: header.scope, key: version.record.key)
            let live = work.liveVersions(counter)
            // Find the increments that the neighbour lists for the first time.
            let previousVersions =
                previous[counter.key] ?? live.filter { $0.dot.author.node == commitNode }
            let previousCells = previousVersions.compactMap(\.cell)
            let listedBefore = Set(previousCells.flatMap(\.entries).flatMap(\.listed))
            let added = RetryRepair.RemoteIncrement.all(of: cell, by: commitNode) {
                !listedBefore.contains($0)
            }
            let current = cell.entries.last { $0.generation == header.author.generation }
            new += added.map {
                NewIncrement(
                    key: counter.key, increment: $0.increment, dot: version.dot,
                    ordinal: current?.recent.contains($0.increment) == true ? current?.count : nil)
            }
            previous[counter.key] =
                previousVersions.filter { $0.cell.map { !cell.includes($0) } ?? false } + [version]
            // A duplicate is possible only if this node has written the counter too.
            let localVersions = live.filter { $0.dot.author.node == nextLocalDot.author.node }
            if localVersions.isEmpty { continue }
            if commitNode == nextLocalDot.author.node {
                // A peer is returning a cell that this node lost in a rebuild or a restore. The
                // node may have applied retries of its increments in the meantime.
                repair.remoteIncrements[counter, default: []] += added
                continue
            }
            if isTooOldToCheck(version.record.stamp) { unverified += added.count }
            // Find the IDs that this node still lists but the neighbour has dropped. Readers no
            // longer see these IDs in both cells, and may count the increments twice.
            let listedNow = Set(cell.entries.flatMap(\.listed))
            let dropped = previousCells.filter(cell.includes).flatMap { old in
                RetryRepair.RemoteIncrement.all(of: old, by: commitNode) { increment in
                    !listedNow.contains(increment)
                        && localVersions.contains { $0.cell?.lists(increment) ?? false }
                }
            }
            repair.remoteIncrements[counter, default: []] += added + dropped
            // Check this node's cells too, as a database rebuild can lose idempotency entries.
            let isListedLocally = added.contains { remote in
                localVersions.contains { $0.cell?.lists(remote.increment) ?? false }
            }
            if isListedLocally || !dropped.isEmpty { repair.counters.insert(counter) }
            // If versions were skipped, some increments appear in no list and cannot be checked.
            let since = previousVersions.map(\.record.stamp).max() ?? HybridTime(0)
            let missedCount = cell.unlistedCount(since: previousCells)
            if missedCount > 0, localVersions.contains(where: { $0.record.stamp > since }) {
                repair.missedIncrements.append(
                    RetryRepair.MissedIncrements(since: since, count: missedCount))
            }
        }
        return (new, unverified)
    }

    /// The increments that this node may have cancelled as duplicates after its backup was made.
    ///
    /// Suppose that this node is backed up, cancels an increment, and is then restored. The
    /// restored idempotency entry would make the node subtract the amount again. But peers send
    /// back the node's newer cell. If `cancellations` differs in the newer cell, every increment
    /// that the cell no longer lists is treated as cancelled.
    var possiblyCancelledIncrements: [(key: RecordKey, increment: Increment, dot: Dot)] {
        let node = nextLocalDot.author.node
        guard header.author.node == node else { return [] }
        var increments: [(key: RecordKey, increment: Increment, dot: Dot)] = []
        for record in admitted.records {
            guard let cell = CounterCell(record) else { continue }
            for version in work.liveVersions(KeyName(scope: header.scope, key: record.key)) {
                guard version.dot.author.node == node, let old = version.cell, cell.includes(old),
                    old.cancellations != cell.cancellations
                else { continue }
                for increment in old.entries.flatMap(\.listed) where !cell.lists(increment) {
                    increments.append((record.key, increment, version.dot))
                }
            }
        }
        return increments
    }

    /// Whether a peer's request is too old to check, as this node has evicted entries of that age.
    private func isTooOldToCheck(_ stamp: HybridTime) -> Bool {
        header.author.node != nextLocalDot.author.node
            && work.entriesEvictedBefore.map { stamp < $0 } ?? false
    }
}
