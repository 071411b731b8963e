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
/// For a counter, each node overwrites its own record, a *cell*, which has the node's total and
/// lists the IDs of its recent increments. Readers count an ID once, even if two cells list it. But
/// the lists are bounded, so one node must *cancel* a duplicate by subtracting its amount.
struct RetryDetection {
    /// For each counter, the latest examined cells of the commit's author.
    typealias LastCells = [RecordKey: [RecordVersion]]

    let admitted: AdmittedCommit
    let work: Workspace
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
            // The repair must keep writes made after the request. It recognises them by their
            // version vectors, which cover one of `startDots`. Each field has its own vector, so a
            // write to another field would not cover `firstDot`. Adding this node's next log
            // position makes its future writes to any field count as later.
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
            let stored = [
                RequestIdentity.localKey(request, in: header.scope),
                RequestIdentity.neighbourKey(request, in: header.scope),
            ].compactMap { work.idempotencyEntry($0)?.attempts }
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
            repair.keys.insert(KeyName(scope: header.scope, key: record.key))
        }
        return unverified
    }

    /// Compares each cell with its previous version, and adds possible duplicates to `repair`.
    ///
    /// - Parameter previous: Cells that were examined but are not stored. Others are looked up.
    /// - Returns: The new increments with their cells' dots, and how many are too old to check.
    func findIncrements(
        after previous: inout LastCells, for repair: inout RetryRepair
    ) -> (new: [(key: RecordKey, increment: Increment, dot: Dot)], unverified: Int) {
        let commitNode = header.author.node
        var new: [(key: RecordKey, increment: Increment, dot: Dot)] = []
        var unverified = 0
        for (index, sequence) in admitted.commit.sequences.enumerated() {
            let version = RecordVersion(
                dot: Dot(author: header.author, sequence: sequence),
                id: admitted.recordHashes[index],
                record: admitted.records[index], merge: .counter)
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
            new += added.map { (counter.key, $0.increment, version.dot) }
            previous[counter.key] =
                previousVersions.filter { $0.cell.map { !cell.includes($0) } ?? false } + [version]
            // A duplicate is possible only if this node has written the counter too.
            let localVersions = live.filter { $0.dot.author.node == nextLocalDot.author.node }
            guard commitNode != nextLocalDot.author.node, !localVersions.isEmpty else { continue }
            if isTooOldToCheck(version.record.stamp) { unverified += added.count }
            // Find the increments that have left the neighbour's list but are still in this node's.
            // Readers can no longer match their IDs, and may count them twice.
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
    /// After a restore, peers send back this node's newer cells. If a cell's `cancellations` have
    /// changed, any increment that left its list may have been cancelled. The idempotency entry
    /// from the backup does not show that, and would make this node subtract the amount again.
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
