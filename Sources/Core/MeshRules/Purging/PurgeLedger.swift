// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// A server's local history of a scope's purge lists, which name the records that replicas remove.
///
/// An *entry* names one record by its log and sequence number. Revoking a central server can void
/// its lists, because a thief may have forged them. If this server has itself *verified* that a
/// record is obsolete, the record stays purged, and the server asks the centre to list it again in
/// a *claim* (`PurgeClaim`). Other records stay purged only during a *hold* of 20 to 60 seconds.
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

    /// How long after a list was lost a claim can bring its entries back.
    package static let claimPeriod: Duration = .seconds(30 * 86_400)
    private static let batchesMax: Int = 32

    /// The entries that this server knows to be obsolete without having to trust a list.
    package private(set) var verified = DotSet()
    /// These entries have left the lists without being verified.
    package private(set) var withdrawn = DotSet()
    /// This server's unanswered claim has these entries.
    package var claimed = DotSet()
    /// The last expired records whose timestamps were in the future.
    package private(set) var misdated = DotSet()
    /// Entries that may be forged: when listed, the record was live here or had not arrived.
    private var disputed = DotSet()
    /// Recently listed entries, grouped by time, which wait for a grace period before verification.
    private var batches: [Batch] = []
    /// These verified entries are in no list.
    package private(set) var lost = DotSet()
    private var lostAt: UInt64?
    private var revokedCentres: UInt64 = 0

    package init() {}

    private var recent: DotSet { batches.reduce(DotSet()) { $0.union($1.entries) } }

    /// Every entry that this server has seen in a list.
    package var entries: DotSet { verified.union(withdrawn).union(disputed).union(recent) }

    /// The time since entries last left the lists; nil if none has within the claim period.
    package func timeSinceLoss(at now: UInt64) -> Duration? {
        lostAt.map { .milliseconds(now - min(now, $0)) }
    }

    /// The values that this server refuses although no list names them.
    package func barrier(under rule: PurgeRule) -> DotSet {
        isHolding(under: rule) ? lost.union(withdrawn) : lost
    }

    package func isHolding(under rule: PurgeRule) -> Bool {
        timeSinceLoss(at: rule.now).map { $0 < rule.hold } ?? false
    }

    /// Finds the entries that the lists have lost or regained.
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
            // The disputed values are restored, and no claim may hide them again.
            (disputed, withdrawn) = (
                disputed.subtracting(withdrawn), withdrawn.subtracting(disputed)
            )
        }
        if timeSinceLoss(at: rule.now) ?? .zero >= Self.claimPeriod {
            (withdrawn, lostAt) = (DotSet(), nil)
        }
    }

    /// Records listed entries that this server cannot confirm to be obsolete.
    package mutating func dispute(_ entries: DotSet, at now: UInt64) {
        if entries.isEmpty { return }
        let fresh: DotSet = entries.subtracting(verified).subtracting(disputed)
        addBatch(fresh, at: now)
        disputed = disputed.union(fresh)
    }

    /// Records a sweep that has read every row of `listed`.
    ///
    /// - Parameter delay: how long an entry without a row waits to be verified.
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

    /// Ends the claim. Entries that the centre has not listed again stop counting as verified. They
    /// stay purged for one more hold, in case the centre's list is still on its way.
    package mutating func closeClaim(at now: UInt64) {
        let refused: DotSet = claimed.intersection(lost)
        claimed = DotSet()
        guard !refused.isEmpty else { return }
        (verified, lost) = (verified.subtracting(refused), lost.subtracting(refused))
        (withdrawn, lostAt) = (withdrawn.union(refused), now)
    }

    /// Forgets the lost entries that lie beyond a revocation's cutoff.
    package mutating func forgetLost(outside known: DotSet) {
        verified = verified.subtracting(lost.subtracting(known))
        lost = lost.intersection(known)
    }

    /// Returns true if entries are disputed and a central server was revoked since the last call.
    package mutating func note(revokedCentres count: Int) -> Bool {
        UInt64(count) > exchange(&revokedCentres, with: UInt64(count)) && !disputed.isEmpty
    }

    /// The entries that may stay listed after a central server is revoked; nil if none seem forged.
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
