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
/// Counters work differently. Each node overwrites its own record of the counter, its *cell*, which
/// has the node's total and lists its recent increments. An increment listed by a neighbour is a
/// duplicate if this node has applied it too.
struct RetryDetection {
    /// For each counter, the latest examined cells of the commit's author.
    typealias LastCells = [RecordKey: [HeldVersion]]

    let admitted: AdmittedCommit
    let work: Workspace
    /// The author and sequence number of this node's next record in the scope.
    let next: Dot

    private var header: CommitHeader { admitted.commit.header }

    /// When and where the commit's author began to apply each request, by request ID.
    var traces: [[UInt8]: RequestTrace] {
        var traces: [[UInt8]: RequestTrace] = [:]
        for (sequence, record) in zip(admitted.commit.sequences, admitted.records) {
            guard let fingerprint = RequestFingerprint(record.extensions),
                let request = RequestInfo(record.extensions), traces[request.id] == nil
            else { continue }
            // A reassertion is a copy of an earlier record, so the request began at the original.
            let first =
                Reassertion(record.extensions)?.original.dot
                ?? Dot(author: header.author, sequence: sequence)
            // A write counts as later than the request if it has seen one of these dots. Fields
            // have separate version vectors, so a write to a field that the request left alone
            // never mentions `firstDot`. `nextLocalDot` puts this node's future writes after it.
            let anchors =
                switch admitted.merge {
                case .register: [first]
                case .fields: [first, next]
                case .log, .counter: [Dot]()
                }
            traces[request.id] = RequestTrace(
                fingerprint: fingerprint, origin: record.stamp, anchors: anchors)
        }
        return traces
    }

    /// Adds to `repair` the commit's requests that another author has applied too.
    ///
    /// - Returns: How many requests are too old to check.
    func findAttempts(_ traces: [[UInt8]: RequestTrace], for repair: inout RetryRepair) -> Int {
        guard admitted.merge == .register || admitted.merge == .fields else { return 0 }
        var unverified = 0
        var repeated: Set<[UInt8]> = []
        for (request, trace) in traces {
            let known = [
                RequestIdentity.ownEntry(request, in: header.scope),
                RequestIdentity.neighbourEntry(request, in: header.scope),
            ].compactMap { work.idempotencyEntry($0)?.trace }
            if known.isEmpty, isForgotten(trace.origin) { unverified += 1 }
            let others = known.filter {
                $0.fingerprint == trace.fingerprint && $0.author != trace.author
            }
            if others.isEmpty { continue }
            let name = RequestIdentity.attemptsEntry(request, in: header.scope)
            let earlier = repair.attempts[name].map { [$0] } ?? []
            repair.attempts[name] = (others + earlier).reduce(trace) { $1.merging($0) }
            repeated.insert(request)
        }
        for record in admitted.records where !repeated.isEmpty {
            guard let request = RequestInfo(record.extensions), repeated.contains(request.id)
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
        let node = header.author.node
        var new: [(key: RecordKey, increment: Increment, dot: Dot)] = []
        var unverified = 0
        for (index, sequence) in admitted.commit.sequences.enumerated() {
            let held = HeldVersion(
                dot: Dot(author: header.author, sequence: sequence), id: admitted.ids[index],
                record: admitted.records[index], merge: .counter)
            guard let cell = held.cell else { continue }
            let name = KeyName(scope: header.scope, key: held.record.key)
            let live = work.live(name)
            // Find the increments that the neighbour lists for the first time.
            let before = previous[name.key] ?? live.filter { $0.dot.author.node == node }
            let cells = before.compactMap(\.cell)
            let known = Set(cells.flatMap(\.entries).flatMap(\.listed))
            let claims = RetryRepair.Claim.all(of: cell, by: node) { !known.contains($0) }
            new += claims.map { (name.key, $0.increment, held.dot) }
            previous[name.key] =
                before.filter { $0.cell.map { !cell.includes($0) } ?? false } + [held]
            // A duplicate is possible only if this node has written the counter too.
            let own = live.filter { $0.dot.author.node == next.author.node }
            guard node != next.author.node, !own.isEmpty else { continue }
            if isForgotten(held.record.stamp) { unverified += claims.count }
            // An increment counts once while both cells list it. If the neighbour has dropped it
            // from its list and this node has not, it may now count twice.
            let listed = Set(cell.entries.flatMap(\.listed))
            let dropped = cells.filter(cell.includes).flatMap { old in
                RetryRepair.Claim.all(of: old, by: node) { increment in
                    !listed.contains(increment)
                        && own.contains { $0.cell?.lists(increment) ?? false }
                }
            }
            repair.claims[name, default: []] += claims + dropped
            // Check this node's cells too, as a database rebuild can lose idempotency entries.
            let isShared = claims.contains { claim in
                own.contains { $0.cell?.lists(claim.increment) ?? false }
            }
            if isShared || !dropped.isEmpty { repair.counters.insert(name) }
            // If versions were skipped, some increments appear in no list and cannot be checked.
            let since = before.map(\.record.stamp).max() ?? HybridTime(0)
            let missed = cell.unlistedCount(since: cells)
            if missed > 0, own.contains(where: { $0.record.stamp > since }) {
                repair.gaps.append(RetryRepair.Gap(since: since, count: missed))
            }
        }
        return (new, unverified)
    }

    /// The increments that this node may have cancelled as duplicates after its backup was made.
    ///
    /// After a restore, peers send back this node's own newer cells. If such a cell has different
    /// cancellations, any increment that it no longer lists may be among them. The restored
    /// idempotency entry does not show that, and would cause a second cancellation.
    var settledIncrements: [(key: RecordKey, increment: Increment, dot: Dot)] {
        let node = next.author.node
        guard header.author.node == node else { return [] }
        var settled: [(key: RecordKey, increment: Increment, dot: Dot)] = []
        for record in admitted.records {
            guard let cell = CounterCell(record) else { continue }
            for held in work.live(KeyName(scope: header.scope, key: record.key)) {
                guard held.dot.author.node == node, let old = held.cell, cell.includes(old),
                    old.cancellations != cell.cancellations
                else { continue }
                for increment in old.entries.flatMap(\.listed) where !cell.lists(increment) {
                    settled.append((record.key, increment, held.dot))
                }
            }
        }
        return settled
    }

    /// Whether a peer's request is too old to check, as this node has evicted entries of that age.
    private func isForgotten(_ stamp: HybridTime) -> Bool {
        header.author.node != next.author.node
            && work.entriesEvictedBefore.map { stamp < $0 } ?? false
    }
}
