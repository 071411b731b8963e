// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// A server's local history of a scope's purge lists, which name the records that replicas remove.
///
/// When a central server is revoked, the lists that it wrote can disappear. If a list was genuine,
/// the records must stay purged, or a stale replica could bring deleted values back. If a thief
/// forged the list, the records must be restored. So the ledger tracks a state for each listed
/// record ID (*dot*):
///
/// | While listed     | Meaning                             | If it leaves the lists        |
/// |------------------|-------------------------------------|-------------------------------|
/// | `recentlyListed` | Not verified yet                    | Refused for `lostListTimeout` |
/// | `doubted`        | Only the list says it is obsolete   | Restored after that timeout   |
/// | `verified`       | Known to be obsolete without a list | Refused until listed again    |
///
/// "Refused" means that this server does not accept the record from peers. Unless a dot is doubted,
/// the dot becomes verified when its row is deleted, or after a delay. If a verified dot leaves the
/// lists, a site server sends the centre a `RelistRequest` for the dot.
///
/// The article `Purging` has the rules, under "Lost lists". Times are milliseconds since 1970.
package struct PurgeLedger: Hashable, Sendable {
    /// The rows removed by a sweep, which is one pass over the stored records that the lists name.
    package struct RemovedRows: Sendable {
        fileprivate var expired = DotSet()
        fileprivate var superseded = DotSet()

        package init() {}

        /// The rows of a log must come in order.
        package mutating func add(_ row: StoredRow, action: PurgeRule.Action?) {
            switch (action, row.isLive) {
            case (.remove, true): expired.append(row.version.dot)
            case (.remove, false): superseded.append(row.version.dot)
            default: break
            }
        }
    }

    private struct Batch: Hashable {
        var listedAt: UInt64
        var dots: DotSet
    }

    /// For how long after a list is lost the centre accepts requests to list its dots again.
    package static let relistPeriod: Duration = .seconds(30 * 86_400)
    private static let formatVersion: UInt8 = 1
    private static let batchesMax: Int = 32

    package private(set) var verified = DotSet()
    /// The dots that left the lists before they were verified.
    package private(set) var unlistedUnverified = DotSet()
    /// The dots in this server's unanswered `RelistRequest`.
    package var requested = DotSet()
    /// The verified dots of `ScopePurgeLists.futureDated`: entries that expired with a future
    /// timestamp. An order to erase keys must name these entries even if the lists are lost.
    package private(set) var futureDated = DotSet()
    /// The record was live here or had not arrived when it was listed, so the list may be forged.
    private var doubted = DotSet()
    /// The recently listed dots, grouped by the time at which their verification delay began.
    private var batches: [Batch] = []
    /// The part of `verified` that has left the lists.
    package private(set) var unlistedVerified = DotSet()
    private var lastUnlistedAt: UInt64?
    /// How many central servers had been revoked at the last call of `detectPossibleForgery`.
    package private(set) var revokedServerCount: UInt64 = 0

    package init() {}

    private var unlisted: DotSet { unlistedVerified.union(unlistedUnverified) }
    private var recentlyListed: DotSet { batches.reduce(DotSet()) { $0.union($1.dots) } }

    package var allDots: DotSet {
        verified.union(unlistedUnverified).union(doubted).union(recentlyListed)
    }

    /// The time since dots last left the lists; nil if none has within `relistPeriod`.
    package func timeSinceUnlisting(at now: UInt64) -> Duration? {
        lastUnlistedAt.map { .milliseconds(now - min(now, $0)) }
    }

    /// The records that must stay purged here although they have left the lists.
    package func blocklist(under rule: PurgeRule) -> DotSet {
        isAwaitingRelist(under: rule) ? unlisted : unlistedVerified
    }

    package func isAwaitingRelist(under rule: PurgeRule) -> Bool {
        timeSinceUnlisting(at: rule.now).map { $0 < rule.lostListTimeout } ?? false
    }

    /// Whether nothing is lost, requested or timed, so that `reconcile` would change nothing for as
    /// long as the lists stay the same. The ledger must have been reconciled with them.
    package func isSettled(with lists: ScopePurgeLists) -> Bool {
        lastUnlistedAt == nil && unlisted.isEmpty && requested.isEmpty
            && futureDated == lists.futureDated
    }

    /// Updates which dots have left or rejoined the lists, and applies the timeouts.
    package mutating func reconcile(with lists: ScopePurgeLists, under rule: PurgeRule) {
        let unlistedBefore: DotSet = unlisted
        unlistedVerified = verified.subtracting(lists.dots)
        // An unverified dot that is listed again restarts its verification delay.
        addBatch(unlistedUnverified.intersection(lists.dots), at: rule.now)
        unlistedUnverified = unlistedUnverified.union(doubted).union(recentlyListed).subtracting(
            lists.dots)
        futureDated = futureDated.union(lists.futureDated.intersection(verified))
        updateBatches { $0.intersection(lists.dots) }
        let hasNewlyUnlisted: Bool = !unlisted.subtracting(unlistedBefore).isEmpty
        lastUnlistedAt = hasNewlyUnlisted ? rule.now : lastUnlistedAt.map { min($0, rule.now) }
        if !isAwaitingRelist(under: rule) {
            // The timeout is over, so doubted records that left the lists are restored. Remove
            // their dots from the ledger, or a `RelistRequest` could get the records purged again.
            let restored: DotSet = doubted.intersection(unlistedUnverified)
            doubted = doubted.subtracting(restored)
            unlistedUnverified = unlistedUnverified.subtracting(restored)
        }
        if let elapsed = timeSinceUnlisting(at: rule.now), elapsed >= Self.relistPeriod {
            (unlistedUnverified, lastUnlistedAt) = (DotSet(), nil)
        }
    }

    package mutating func markDoubted(_ dots: DotSet, at now: UInt64) {
        if dots.isEmpty { return }
        let newlyDoubted: DotSet = dots.subtracting(verified).subtracting(doubted)
        addBatch(newlyDoubted, at: now)
        doubted = doubted.union(newlyDoubted)
    }

    /// Verifies dots after a sweep has read every row of `listed`. Doubted dots stay unverified,
    /// unless their records have expired by this server's own check.
    ///
    /// - Parameter delay: How long a dot must be listed, unless the sweep has deleted its row.
    package mutating func recordSweep(
        _ removed: RemovedRows, of listed: DotSet, delay: Duration, now: UInt64
    ) {
        addBatch(listed.subtracting(verified).subtracting(doubted.union(recentlyListed)), at: now)
        doubted = doubted.subtracting(removed.expired)
        var verifiable: DotSet = removed.expired.union(removed.superseded)
        for index in batches.indices {
            batches[index].listedAt = min(batches[index].listedAt, now)
            guard .milliseconds(now - batches[index].listedAt) >= delay else { continue }
            verifiable = verifiable.union(batches[index].dots)
        }
        verified = verified.union(verifiable.subtracting(doubted))
        updateBatches { $0.subtracting(verifiable) }
    }

    /// Call this when the centre has answered the `RelistRequest`. Requested dots that are still
    /// unlisted stop being verified. The new list may still be in transit, so the records stay
    /// refused for one more `lostListTimeout`.
    package mutating func closeRelistRequest(at now: UInt64) {
        let denied: DotSet = requested.intersection(unlistedVerified)
        requested = DotSet()
        guard !denied.isEmpty else { return }
        verified = verified.subtracting(denied)
        unlistedVerified = unlistedVerified.subtracting(denied)
        (unlistedUnverified, lastUnlistedAt) = (unlistedUnverified.union(denied), now)
    }

    /// A revocation can truncate a log. Forgets the `unlistedVerified` dots beyond the new end.
    package mutating func forgetUnlisted(outside existingDots: DotSet) {
        verified = verified.subtracting(unlistedVerified.subtracting(existingDots))
        unlistedVerified = unlistedVerified.intersection(existingDots)
    }

    /// Returns true if dots are doubted and a central server was revoked since the last call.
    package mutating func detectPossibleForgery(revokedCentres count: Int) -> Bool {
        UInt64(count) > exchange(&revokedServerCount, with: UInt64(count)) && !doubted.isEmpty
    }

    /// Returns the dots that may stay listed after a possible forgery. A dot may stay if the dot
    /// exists in a log and was not listed recently. Returns nil if every doubted dot would stay, in
    /// which case the lists need no change.
    package func dotsToKeepListed(among existingDots: DotSet) -> DotSet? {
        let notRecent: DotSet = existingDots.subtracting(recentlyListed)
        return doubted.subtracting(notRecent).isEmpty ? nil : notRecent
    }

    private mutating func addBatch(_ dots: DotSet, at now: UInt64) {
        if dots.isEmpty { return }
        let joinsLastBatch: Bool = batches.count == Self.batchesMax || batches.last?.listedAt == now
        let all: DotSet = joinsLastBatch ? batches.removeLast().dots.union(dots) : dots
        batches.append(Batch(listedAt: now, dots: all))
    }

    private mutating func updateBatches(_ transform: (DotSet) -> DotSet) {
        batches = batches.map { Batch(listedAt: $0.listedAt, dots: transform($0.dots)) }
            .filter { !$0.dots.isEmpty }
    }

    private static var sets: [WritableKeyPath<Self, DotSet>] {
        [
            \.verified, \.unlistedUnverified, \.requested, \.futureDated, \.doubted,
            \.unlistedVerified,
        ]
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.u8(Self.formatVersion)
        for set in Self.sets { self[keyPath: set].encode(to: &writer) }
        writer.u64(lastUnlistedAt ?? 0)
        writer.varint(revokedServerCount)
        writer.count(batches.count)
        for batch in batches {
            writer.u64(batch.listedAt)
            batch.dots.encode(to: &writer)
        }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        guard try reader.u8() == Self.formatVersion else { throw .invalid("purge ledger version") }
        for set in Self.sets { self[keyPath: set] = try DotSet(from: &reader) }
        let time: UInt64 = try reader.u64()
        lastUnlistedAt = time == 0 ? nil : time
        revokedServerCount = try reader.varint()
        for _ in 0..<(try reader.count("batches", limit: Self.batchesMax)) {
            batches.append(Batch(listedAt: try reader.u64(), dots: try DotSet(from: &reader)))
        }
        try reader.finish()
    }
}
