// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshTrust

/// Finds out whether a retried request was applied before, and returns the original result
/// (receipt) of each write. A `RequestPart` contains a request's writes to one scope.
///
/// The client may have sent the first attempt to this server, or to a *neighbour* (another server
/// with the same clients). In both cases this server normally has an idempotency entry. An
/// increment may also be listed in a *cell*, which is one server's own record of a counter.
///
/// A malicious neighbour could put a client's idempotency key on unrelated records to fake a
/// success. A neighbour's records therefore count only if their content matches the request too,
/// unless the client has asked that the key alone identifies it (`KeyOnlyRequest`).
struct ReplayLookup {
    /// Which neighbour applied a request and when, according to one of the request's records.
    private typealias Attempt = (author: Author, stamp: HybridTime)

    let missingRecords: MissingRecords

    /// The receipts that this server returned before, unless corruption has destroyed the writes.
    func ownReceipts(for part: RequestPart, in work: Workspace) throws(WriteRefusal) -> [Receipt]? {
        guard let identity = part.identity, let entry = work.idempotencyEntry(part.entryKeys.own)
        else { return nil }
        if identity.isKeyOnly {
            let receipts: [Receipt] = KeyOnlyRequest.receipts(for: part, of: entry, in: work)
            let live: Set<Dot> = Set(receipts.flatMap(\.live))
            let isIntact: Bool = entry.receipts.compactMap(\.dot).allSatisfy {
                live.contains($0) || !missingRecords.includes($0, in: part.scope)
            }
            return isIntact ? receipts : nil
        }
        guard entry.requestHash == identity.contentHash else { throw .idempotencyMismatch }
        let isLost: Bool = zip(part.writes, entry.receipts).contains { write, receipt in
            guard let dot = receipt.dot, missingRecords.includes(dot, in: part.scope) else {
                return false
            }
            return !work.liveVersions(write.key, in: part.scope).contains { $0.dot == dot }
        }
        return isLost ? nil : entry.receipts
    }

    /// The receipts for a key-only request, if an attempt with other keys was applied.
    func receiptsOfOtherShape(for parts: [RequestPart], in work: Workspace) -> [Receipt]? {
        guard KeyOnlyRequest.wasAppliedWithOtherKeys(parts, missing: missingRecords, in: work)
        else { return nil }
        return parts.flatMap { (part: RequestPart) -> [Receipt] in
            let entry: IdempotencyEntry? = [part.entryKeys.own, part.entryKeys.neighbours]
                .compactMap { work.idempotencyEntry($0) }
                .first { !isRevoked($0, of: part.scope, in: work) }
            return KeyOnlyRequest.receipts(for: part, of: entry, in: work).map(\.replayed)
        }
    }

    /// A batch whose keys hold too much to be read can be replayed, but not applied.
    func receipts(
        forPartlyRead parts: [RequestPart], in work: Workspace
    ) throws(WriteRefusal) -> [Receipt] {
        if let receipts = receiptsOfOtherShape(for: parts, in: work) { return receipts }
        var all: [Receipt] = []
        for (part, ofNeighbour) in zip(parts, neighbourReceipts(for: parts, in: work)) {
            let known: [Receipt]? = try ownReceipts(for: part, in: work) ?? ofNeighbour
            guard let receipts = known ?? inferredReceipts(for: part, from: [], in: work) else {
                throw wasApplied(parts, in: work)
                    ? .outcomeUnknown(.partlyReplicated) : WriteCost.tooManyRecords
            }
            all += ReplayEvidence.add(to: receipts.map(\.replayed), of: part, in: work)
        }
        return all
    }

    /// For each part of a request, its receipts if a neighbour's records show that it was applied.
    func neighbourReceipts(for parts: [RequestPart], in work: Workspace) -> [[Receipt]?] {
        let entryReceipts: [[Receipt]?] = parts.map { neighbourEntryReceipts(for: $0, in: work) }
        if entryReceipts.allSatisfy({ $0 == nil }) { return entryReceipts }
        let attempts: [Attempt] = zip(parts, entryReceipts).flatMap { part, receipts in
            self.attempts(of: part, receipts: receipts ?? [], in: work)
        }
        if attempts.isEmpty { return entryReceipts }
        return zip(parts, entryReceipts).map { part, receipts in
            receipts ?? inferredReceipts(for: part, from: attempts, in: work)
        }
    }

    /// Throws if the request is *fenced*: this server has promised never to apply it.
    ///
    /// A client is told that a request has definitely failed only after all its servers have made
    /// this promise. If any server has applied the request, the client cannot have been told so,
    /// and the promise no longer matters.
    func checkFence(of parts: [RequestPart], in work: Workspace) throws(WriteRefusal) {
        guard let identity = parts.first?.identity,
            let reason = FenceTable.reason(against: identity, in: work),
            !wasApplied(parts, in: work)
        else { return }
        throw .fenced(reason)
    }

    /// Replaces a refusal with `.outcomeUnknown` if records in transit could prove it wrong.
    ///
    /// `.floor` refuses a decrement that could take a counter below zero. While this server lacks
    /// records, the counter may be higher than it appears. Likewise, a condition such as "the key
    /// must not exist" may fail on a record that this same request wrote at another server.
    func downgradeIfUncertain(
        _ refusal: WriteRefusal, of parts: [RequestPart], rights: RightsDirectory,
        in work: Workspace
    ) -> WriteRefusal {
        switch refusal {
        // The counter is high enough, and only this server's share of it is too small.
        case .floor(let shortage) where !shortage.isValueTooLow: return refusal
        case .floor(let shortage) where rights.isCatchingUp(on: shortage.missingRights.scope):
            return .outcomeUnknown(.rightsUnconfirmed)
        case .floor(let shortage) where missingRecords.mayAffect(shortage.missingRights.scope):
            return .outcomeUnknown(.catchingUp)
        case .floor, .preconditionFailed, .exists, .inBatch(_, .preconditionFailed),
            .inBatch(_, .exists), .notOwner, .inBatch(_, .notOwner), .expired,
            .inBatch(_, .expired):
            return wasApplied(parts, in: work) ? .outcomeUnknown(.partlyReplicated) : refusal
        default: return refusal
        }
    }

    /// Whether any write of a request is known to be applied. If so, all are: requests are atomic.
    private func wasApplied(_ parts: [RequestPart], in work: Workspace) -> Bool {
        for part in parts {
            guard let identity = part.identity else { return false }
            if let entry = work.idempotencyEntry(part.entryKeys.own),
                identity.isKeyOnly || entry.requestHash == identity.contentHash
            {
                return true
            }
            if neighbourEntryReceipts(for: part, in: work) != nil { return true }
            let increments: [KeyedIncrement] = part.writes.indices.compactMap(part.increment(at:))
            if increments.contains(where: { receipt(for: $0, in: work) != nil }) { return true }
        }
        return false
    }

    /// Whether a neighbour has applied a different request under the same idempotency key.
    func isKeyReusedAtNeighbour(by part: RequestPart, in work: Workspace) -> Bool {
        guard let identity = part.identity,
            let entry = work.idempotencyEntry(part.entryKeys.neighbours),
            let storedFingerprint = entry.attempts?.fingerprint
        else { return false }
        return storedFingerprint != identity.fingerprint
            && !isRevoked(entry, of: part.scope, in: work)
    }

    /// The receipt for a record that this same request wrote to an append-only namespace.
    /// Rebuilding a corrupt database can save the record but lose its idempotency entry. The retry
    /// must not then fail because the key exists.
    func receiptForLogRecord(at index: Int, of part: RequestPart, in work: Workspace) -> Receipt? {
        guard let identity = part.identity else { return nil }
        let write: Write = part.writes[index]
        let live: [RecordVersion] = work.liveVersions(write.key, in: part.scope)
        for version in live {
            let record: Record = version.record
            let hasSameType = record.kind == write.kind && record.contentType == write.contentType
            guard let requestInfo = RequestInfo(record.extensions), requestInfo.id == identity.id
            else { continue }
            let isSameWrite: Bool =
                requestInfo.index == part.start + index && hasSameType && record.body == write.body
            guard isSameWrite || identity.isKeyOnly else { continue }
            return Receipt(
                dot: version.dot, live: live.map(\.dot), isNew: requestInfo.isNew,
                number: SerialNumber(record.extensions))
        }
        return nil
    }

    private func neighbourEntryReceipts(for part: RequestPart, in work: Workspace) -> [Receipt]? {
        guard let identity = part.identity,
            let entry = work.idempotencyEntry(part.entryKeys.neighbours),
            !isRevoked(entry, of: part.scope, in: work)
        else { return nil }
        if identity.isKeyOnly { return KeyOnlyRequest.receipts(for: part, of: entry, in: work) }
        guard entry.receipts.count == part.requestWriteCount,
            NeighbourRequest.matches(entry, part, fingerprint: identity.fingerprint)
        else { return nil }
        return zip(part.writes, entry.receipts[part.start...]).map { write, receipt in
            // A put that the neighbour skipped left no record from which to take the entity tag.
            if part.skipsUnchanged, receipt.dot == nil,
                let version = UnchangedPuts.identicalVersion(
                    to: write, among: work.liveVersions(write.key, in: part.scope))
            {
                return Receipt(dot: nil, live: [version.dot], isNew: false)
            }
            guard write.series != nil, receipt.number == nil else { return receipt }
            // The write asked for a serial number, which version 0.2.0 did not save in the entry.
            // Read it from the record instead.
            let version: RecordVersion? = work.liveVersions(write.key, in: part.scope).first {
                $0.dot == receipt.dot
            }
            var numbered: Receipt = receipt
            numbered.number = version.flatMap { SerialNumber($0.record.extensions) }
            return numbered
        }
    }

    private func attempts(
        of part: RequestPart, receipts: [Receipt], in work: Workspace
    ) -> [Attempt] {
        zip(part.writes, receipts).compactMap { write, receipt in
            work.liveVersions(write.key, in: part.scope).first { $0.dot == receipt.dot }
                .map { ($0.dot.author, $0.record.stamp) }
        }
    }

    /// Infers the receipts for a part's increments when a neighbour has applied another part.
    ///
    /// Suppose that a request stores an order and decrements the stock, and the order has arrived
    /// from server A. Requests are atomic, so any cell that A wrote from then on includes the
    /// decrement. The cell and the order must have the same `Author`, however. A changes its
    /// `Author` when it may have lost writes, and the decrement could be among the lost writes.
    ///
    /// - Returns: Nil unless every write of the part is certain to be counted.
    private func inferredReceipts(
        for part: RequestPart, from attempts: [Attempt], in work: Workspace
    ) -> [Receipt]? {
        var receipts: [Receipt] = []
        for (index, write) in part.writes.enumerated() {
            guard let increment = part.increment(at: index) else { return nil }
            if let receipt = receipt(for: increment, in: work) {
                receipts.append(receipt)
                continue
            }
            let live: [RecordVersion] = work.liveVersions(write.key, in: part.scope)
            let laterCell: RecordVersion? = live.first { version in
                version.cell != nil
                    && attempts.contains {
                        $0.author == version.dot.author && $0.stamp <= version.record.stamp
                    }
            }
            guard let laterCell else { return nil }
            receipts.append(Self.receipt(forCellAt: laterCell.dot, among: live))
        }
        return receipts
    }

    // MARK: Increments

    /// Whether some server has counted an increment. Throws if its ID was used for another amount.
    func isCounted(
        _ increment: KeyedIncrement, by counter: CounterView, in work: Workspace
    ) throws(WriteRefusal) -> Bool {
        let entries: [IdempotencyEntry] = entries(for: increment, in: work)
        let dot: Dot? = Self.cellDot(
            including: increment, among: counter.active, entries: entries)
        if dot == nil, !entries.isEmpty { throw .idempotencyMismatch }
        return dot != nil
    }

    /// The receipt for an increment that a cell lists, or that has an idempotency entry.
    ///
    /// - Returns: Nil if the increment is new, or a revocation has removed it.
    func receipt(for increment: KeyedIncrement, in work: Workspace) -> Receipt? {
        let live: [RecordVersion] = work.liveVersions(increment.counter)
        let entries: [IdempotencyEntry] = entries(for: increment, in: work)
        return Self.cellDot(including: increment, among: live, entries: entries).map {
            Self.receipt(forCellAt: $0, among: live)
        }
    }

    private static func cellDot(
        including keyed: KeyedIncrement, among live: [RecordVersion], entries: [IdempotencyEntry]
    ) -> Dot? {
        let increment: Increment = keyed.value
        if keyed.isKeyOnly {
            let listing: RecordVersion? = live.first { version in
                let listed: [Increment] = version.cell?.entries.flatMap(\.listed) ?? []
                return listed.contains { $0.id == increment.id }
            }
            return listing?.dot ?? entries.first?.receipts.first?.dot
        }
        return live.first { $0.cell?.lists(increment) ?? false }?.dot
            ?? entries.first { $0.requestHash == IncrementEntries.hash(increment) }?.receipts.first?
            .dot
    }

    private static func receipt(forCellAt dot: Dot, among live: [RecordVersion]) -> Receipt {
        Receipt(dot: dot, live: live.map(\.dot), isNew: false, value: live.counterValue)
    }

    /// The idempotency entries of an increment, except those whose records are revoked or lost.
    private func entries(for increment: KeyedIncrement, in work: Workspace) -> [IdempotencyEntry] {
        let (scope, key) = (increment.counter.scope, increment.counter.key)
        let keys: [String] = [increment.entryKeys.own, increment.entryKeys.neighbours]
        return keys.compactMap { work.idempotencyEntry($0) }.filter { entry in
            !isRevoked(entry, of: scope, in: work)
                && (!mayBeLost(entry, of: scope)
                    || IncrementEntries.isCounted(entry, among: work.liveVersions(key, in: scope)))
        }
    }

    // MARK: Entries whose records are gone

    private func isRevoked(_ entry: IdempotencyEntry, of scope: Scope, in work: Workspace) -> Bool {
        entry.receipts.contains { receipt in
            guard let dot = receipt.dot else { return false }
            return dot.sequence > (work.revokedLogs.end(of: dot.author, in: scope) ?? .max)
        }
    }

    private func mayBeLost(_ entry: IdempotencyEntry, of scope: Scope) -> Bool {
        entry.receipts.lazy.compactMap(\.dot).contains { missingRecords.includes($0, in: scope) }
    }
}
