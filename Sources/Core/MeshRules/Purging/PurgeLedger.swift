// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// A server's local history of a scope's purge lists, which name the records that replicas remove.
///
/// Revoking a central server can void its lists. If they were honest, the records must stay purged,
/// or a stale replica could bring deleted values back. If a thief forged them, the records must be
/// restored. To tell the two apart, the ledger tracks the dot of each listed record:
///
/// | While listed     | Meaning                             | If it leaves the lists        |
/// |------------------|-------------------------------------|-------------------------------|
/// | `recentlyListed` | Not verified yet                    | Blocked for `lostListTimeout` |
/// | `doubted`        | Only the list says it is obsolete   | The same, and then restored   |
/// | `verified`       | Known to be obsolete without a list | Blocked until listed again    |
///
/// Unless it is doubted, a dot becomes verified when its row is deleted, or after a delay. If it
/// then leaves the lists, a site server asks the centre to list it again, in a `RelistRequest`.
///
/// The article `Purging` has the rules, under "Lost lists". Times are milliseconds since 1970.
package struct PurgeLedger: Hashable, Sendable {
    /// The rows removed by a sweep, which is one pass over the stored records that the lists name.
    package struct Findings: Sendable {
        fileprivate var expired = DotSet()
        fileprivate var superseded = DotSet()

        package init() {}

        /// The rows of a log must come in order.
        package mutating func add(_ row: StoredRow, action: PurgeRule.Action?) {
            switch (action, row.isLive) {
            case (.remove, true): expired.append(row.held.dot)
            case (.remove, false): superseded.append(row.held.dot)
            default: break
            }
        }
    }

    private struct Batch: Hashable {
        var listedAt: UInt64
        var entries: DotSet
    }

    /// For how long after a list is lost the centre accepts requests to list its dots again.
    package static let claimPeriod: Duration = .seconds(30 * 86_400)
    private static let batchesMax: Int = 32

    package private(set) var verified = DotSet()
    /// The dots that left the lists before they were verified.
    package private(set) var withdrawn = DotSet()
    /// The dots in this server's unanswered `RelistRequest`.
    package var claimed = DotSet()
    /// A copy of the verified part of `ScopePurgeLists.futureDated`, which can be lost too.
    package private(set) var misdated = DotSet()
    /// The record was live here or had not arrived when it was listed, so the list may be forged.
    private var disputed = DotSet()
    /// The recently listed dots, grouped by the time at which their verification delay began.
    private var batches: [Batch] = []
    /// The part of `verified` that has left the lists.
    package private(set) var lost = DotSet()
    private var lostAt: UInt64?
    private var revokedCentres: UInt64 = 0

    package init() {}

    private var recent: DotSet { batches.reduce(DotSet()) { $0.union($1.entries) } }

    package var entries: DotSet { verified.union(withdrawn).union(disputed).union(recent) }

    /// The time since dots last left the lists; nil if none has within `relistPeriod`.
    package func timeSinceLoss(at now: UInt64) -> Duration? {
        lostAt.map { .milliseconds(now - min(now, $0)) }
    }

    /// The records that must stay purged here although they have left the lists.
    package func barrier(under rule: PurgeRule) -> DotSet {
        isHolding(under: rule) ? lost.union(withdrawn) : lost
    }

    package func isHolding(under rule: PurgeRule) -> Bool {
        timeSinceLoss(at: rule.now).map { $0 < rule.hold } ?? false
    }

    /// Updates which dots have left or rejoined the lists, and applies the timeouts.
    package mutating func compare(with lists: ScopeLists, under rule: PurgeRule) {
        let before: DotSet = lost.union(withdrawn)
        lost = verified.subtracting(lists.listed)
        addBatch(withdrawn.intersection(lists.listed), at: rule.now)
        withdrawn = withdrawn.union(disputed).union(recent).subtracting(lists.listed)
        misdated = misdated.union(lists.misdated.intersection(verified))
        updateBatches { $0.intersection(lists.listed) }
        let hasLostMore: Bool = !lost.union(withdrawn).subtracting(before).isEmpty
        lostAt = hasLostMore ? rule.now : lostAt.map { min($0, rule.now) }
        if !isHolding(under: rule) {
            // The timeout is over, so the doubted records that left the lists are restored. Forget
            // them, because the centre would grant a request to relist any dot in its ledger.
            (disputed, withdrawn) = (
                disputed.subtracting(withdrawn), withdrawn.subtracting(disputed)
            )
        }
        if timeSinceLoss(at: rule.now) ?? .zero >= Self.claimPeriod {
            (withdrawn, lostAt) = (DotSet(), nil)
        }
    }

    package mutating func dispute(_ entries: DotSet, at now: UInt64) {
        if entries.isEmpty { return }
        let fresh: DotSet = entries.subtracting(verified).subtracting(disputed)
        addBatch(fresh, at: now)
        disputed = disputed.union(fresh)
    }

    /// Verifies dots after a sweep has read every row of `listed`. Doubted dots stay unverified,
    /// unless their records have expired by this server's own check.
    ///
    /// - Parameter delay: How long a dot must be listed, unless the sweep has deleted its row.
    package mutating func record(
        _ findings: Findings, of listed: DotSet, delay: Duration, now: UInt64
    ) {
        addBatch(listed.subtracting(verified).subtracting(disputed.union(recent)), at: now)
        disputed = disputed.subtracting(findings.expired)
        var due: DotSet = findings.expired.union(findings.superseded)
        for index in batches.indices {
            batches[index].listedAt = min(batches[index].listedAt, now)
            guard .milliseconds(now - batches[index].listedAt) >= delay else { continue }
            due = due.union(batches[index].entries)
        }
        verified = verified.union(due.subtracting(disputed))
        updateBatches { $0.subtracting(due) }
    }

    /// Handles the centre's answer. Requested dots that it has not listed again lose their verified
    /// state. They stay blocked for one more timeout, in case the new list is still on its way.
    package mutating func closeClaim(at now: UInt64) {
        let refused: DotSet = claimed.intersection(lost)
        claimed = DotSet()
        guard !refused.isEmpty else { return }
        (verified, lost) = (verified.subtracting(refused), lost.subtracting(refused))
        (withdrawn, lostAt) = (withdrawn.union(refused), now)
    }

    /// Forgets the verified, unlisted dots beyond the ends of logs that a revocation has truncated.
    package mutating func forgetLost(outside known: DotSet) {
        verified = verified.subtracting(lost.subtracting(known))
        lost = lost.intersection(known)
    }

    /// Returns true if dots are doubted and a central server was revoked since the last call.
    package mutating func note(revokedCentres count: Int) -> Bool {
        UInt64(count) > exchange(&revokedCentres, with: UInt64(count)) && !disputed.isEmpty
    }

    /// After a revocation, distrusts the dots that were listed recently or lie outside `written`.
    /// Returns the rest of `written`, or nil if no distrusted dot is doubted and all may stay.
    package func trusted(among known: DotSet) -> DotSet? {
        let old: DotSet = known.subtracting(recent)
        return disputed.subtracting(old).isEmpty ? nil : old
    }

    private mutating func addBatch(_ entries: DotSet, at now: UInt64) {
        if entries.isEmpty { return }
        let isMerged: Bool = batches.count == Self.batchesMax || batches.last?.listedAt == now
        let all: DotSet = isMerged ? batches.removeLast().entries.union(entries) : entries
        batches.append(Batch(listedAt: now, entries: all))
    }

    private mutating func updateBatches(_ transform: (DotSet) -> DotSet) {
        batches = batches.map { Batch(listedAt: $0.listedAt, entries: transform($0.entries)) }
            .filter { !$0.entries.isEmpty }
    }

    // MARK: The stored form

    private static var sets: [WritableKeyPath<Self, DotSet>] {
        [\.verified, \.withdrawn, \.claimed, \.misdated, \.disputed, \.lost]
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.u8(1)
        for set in Self.sets { self[keyPath: set].encode(to: &writer) }
        writer.u64(lostAt ?? 0)
        writer.varint(revokedCentres)
        writer.count(batches.count)
        for batch in batches {
            writer.u64(batch.listedAt)
            batch.entries.encode(to: &writer)
        }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        guard try reader.u8() == 1 else { throw .invalid("purge ledger version") }
        for set in Self.sets { self[keyPath: set] = try DotSet(from: &reader) }
        let time: UInt64 = try reader.u64()
        lostAt = time == 0 ? nil : time
        revokedCentres = try reader.varint()
        for _ in 0..<(try reader.count("batches", limit: Self.batchesMax)) {
            batches.append(Batch(listedAt: try reader.u64(), entries: try DotSet(from: &reader)))
        }
        try reader.finish()
    }
}
