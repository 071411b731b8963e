// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Detects retried requests that two servers have applied, by comparing a neighbour's commit with
/// this node's idempotency entries before it is merged.
///
/// A client that fails over may send one request to two servers. Each application is an *attempt*.
/// Ordinary records carry their request's idempotency key. A counter record is a *cell*, which
/// holds one node's total and lists its most recent increments. A *claim* is the evidence from such
/// a list that a node has counted an increment. `RetryRepair` collects the findings.
struct RetryDetection {
    /// For each key, the cells of one node that the next cell is compared with.
    typealias LastCells = [RecordKey: [HeldVersion]]

    let admitted: AdmittedCommit
    let work: Workspace
    /// The dot of this node's next record in the scope.
    let next: Dot

    private var header: CommitHeader { admitted.commit.header }

    /// A trace of each request in the commit, built from its first record and keyed by request ID.
    var traces: [[UInt8]: RequestTrace] {
        var traces: [[UInt8]: RequestTrace] = [:]
        for (sequence, record) in zip(admitted.commit.sequences, admitted.records) {
            guard let fingerprint = RequestFingerprint(record.extensions),
                let request = RequestInfo(record.extensions), traces[request.id] == nil
            else { continue }
            let first =
                Reassertion(record.extensions)?.original.dot
                ?? Dot(author: header.author, sequence: sequence)
            // A write whose causal context includes an anchor is later than the request. An attempt
            // may skip fields, whose later versions then lack `first`, so `next` is an anchor too.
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

    /// Adds claims to `repair` for the increments that the commit's cells list for the first time,
    /// and for those that the cells no longer list but this node's own cell does.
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
            let before = previous[name.key] ?? live.filter { $0.dot.author.node == node }
            let cells = before.compactMap(\.cell)
            let known = Set(cells.flatMap(\.entries).flatMap(\.listed))
            let claims = RetryRepair.Claim.all(of: cell, by: node) { !known.contains($0) }
            new += claims.map { (name.key, $0.increment, held.dot) }
            previous[name.key] =
                before.filter { $0.cell.map { !cell.includes($0) } ?? false } + [held]
            let own = live.filter { $0.dot.author.node == next.author.node }
            guard node != next.author.node, !own.isEmpty else { continue }
            if isForgotten(held.record.stamp) { unverified += claims.count }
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
            let since = before.map(\.record.stamp).max() ?? HybridTime(0)
            let missed = cell.unlistedCount(since: cells)
            if missed > 0, own.contains(where: { $0.record.stamp > since }) {
                repair.gaps.append(RetryRepair.Gap(since: since, count: missed))
            }
        }
        return (new, unverified)
    }

    /// The duplicate increments that this node may have cancelled before its database was restored,
    /// according to its own newer cells, which a peer is now sending back.
    ///
    /// Their restored idempotency entries are outdated, and would cause a second cancellation.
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
