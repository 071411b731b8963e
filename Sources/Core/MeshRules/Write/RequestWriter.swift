// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Applies a client's request atomically, and stores each write's result (*receipt*) for a retry.
///
/// A request has one `RequestPart` for each scope that it writes to. All parts are planned before
/// any record is appended, so a refusal writes none. If this server or a neighbour (a server with
/// the same clients) has applied a part before, the original receipts are returned instead.
struct RequestWriter {
    private enum PartPlan {
        case replay([Receipt])
        case write(Workspace.IdentifiedPolicy, WritePlan)
    }

    /// Where the records of one write go.
    private struct Target {
        let key: RecordKey
        let scope: Scope
        let policy: PolicyID
        let merge: MergeKind
        let serial: SerialNumber?
        /// Whether nothing is known of the key before the write.
        let isNewKey: Bool
        let effect: Write.Effect
        let hasWriters: Bool
    }

    private let admission: WriteAdmission
    private let replays: ReplayLookup
    private let cellWriter: CellWriter
    private let allocator: SeriesAllocator
    private let erasures: [Scope: ErasureSet]
    private let rights: RightsDirectory

    init(_ context: RuleContext, input: RuleInput) {
        admission = WriteAdmission(context)
        replays = ReplayLookup(missingRecords: input.missingRecords)
        cellWriter = CellWriter(missingRecords: input.missingRecords, erasures: context.erasures)
        allocator = SeriesAllocator(context, input: input)
        erasures = context.erasures
        rights = input.rightsDirectory
    }

    /// Leaves the keys of the writes to `TransactionBudget`.
    static func addReads(of parts: [RequestPart], at node: NodeID, to reads: inout ReadSet) {
        if let token = parts.first?.fencingToken { reads.keys.insert(token.record) }
        for part in parts {
            for index in part.writes.indices {
                if let series = part.writes[index].series {
                    SeriesAllocator.addReads(of: series, in: part.scope, to: &reads)
                }
                if let increment = part.increment(at: index) {
                    reads.idempotencyEntries.insert(increment.entryKeys.own)
                    reads.idempotencyEntries.insert(increment.entryKeys.neighbours)
                }
            }
            WriteAdmission.addReads(of: part.scope, at: node, to: &reads)
            if let identity = part.identity {
                reads.idempotencyEntries.insert(part.entryKeys.own)
                reads.idempotencyEntries.insert(part.entryKeys.neighbours)
                reads.idempotencyEntries.insert(identity.fenceKey)
                if identity.isKeyOnly {
                    reads.idempotencyEntries.formUnion(KeyOnlyRequest.entryKeys(identity.id))
                }
            }
        }
    }

    /// Returns one receipt for each write, or refuses the request without writing any record.
    func write(
        _ parts: [RequestPart], with writer: inout LogWriter, in work: inout Workspace,
        followUps: inout FollowUps
    ) throws(WriteRefusal) -> [Receipt] {
        guard let first = parts.first,
            (1...RuleLimits.batchWritesMax).contains(first.requestWriteCount)
        else {
            throw .limit("a batch must have 1 to \(RuleLimits.batchWritesMax) writes")
        }
        if first.fencingToken?.isSuperseded(in: work) == true { throw .lockLost }
        if first.requestWriteCount > ReadSet.keysPerStep,
            let partial = work.emptyingUnread(parts.flatMap(\.keyNames))
        {
            return try replays.receipts(forPartlyRead: parts, in: partial)
        }
        if let receipts = replays.receiptsOfOtherShape(for: parts, in: work) { return receipts }
        // To make a refusal final, this server may have promised never to apply the request.
        try replays.checkFence(of: parts, in: work)
        var plans: [PartPlan]
        var cost = WriteCost()
        do throws(WriteRefusal) {
            plans = try plan(parts, cost: &cost, with: &writer, in: &work)
        } catch {
            if first.isPaid?(cost.ofPlanning) == false { throw .unpaid(cost.ofPlanning) }
            // Report "outcome unknown" instead if records in transit could contradict the refusal.
            throw replays.downgradeIfUncertain(error, of: parts, rights: rights, in: work)
        }
        if first.isPaid?(cost) == false { throw .unpaid(cost) }
        // A file's chunks must share one log, so refuse them if this server has begun a new log.
        if let author = first.requiredAuthor, author != writer.author.current {
            for case .write in plans { throw .generationEnded }
        }
        if parts.contains(where: { $0.writes.contains { $0.series != nil } }) {
            let usedSeries: SeriesAllocator = try assignSerialNumbers(
                to: &plans, of: parts, in: work)
            if !first.isDryRun { usedSeries.save(in: &work) }
        }
        var receipts: [Receipt] = []
        for (part, plan) in zip(parts, plans) {
            switch plan {
            case .replay(let storedReceipts):
                receipts += ReplayEvidence.add(
                    to: storedReceipts.map(\.replayed), of: part, in: work)
            case .write where part.isDryRun: break
            case .write(let policy, let plan):
                let new: [Receipt] = apply(
                    plan, of: part, under: policy, with: &writer, in: &work, followUps: &followUps)
                if receipts.isEmpty { receipts = new } else { receipts += new }
            }
        }
        return receipts
    }

    private func plan(
        _ parts: [RequestPart], cost: inout WriteCost, with writer: inout LogWriter,
        in work: inout Workspace
    ) throws(WriteRefusal) -> [PartPlan] {
        let receiptsByPart: [[Receipt]?] = replays.neighbourReceipts(for: parts, in: work)
        var plans: [PartPlan] = []
        for (part, neighbourReceipts) in zip(parts, receiptsByPart) {
            if let receipts = try replays.ownReceipts(for: part, in: work) ?? neighbourReceipts {
                plans.append(.replay(receipts))
                continue
            }
            if replays.isKeyReusedAtNeighbour(by: part, in: work) { throw .idempotencyMismatch }
            let policy = try admission.admit(part.writes, to: part.scope, in: &work)
            if let invalid = part.validationError { throw invalid }
            writer.avoidSupersedingLostRecords(of: part.scope, in: &work)
            var purgeRule: PurgeRule?
            if policy.policy.merge == .counter {
                purgeRule = writer.avoidExtendingFrozenCells(
                    part.writes.map(\.key), of: part.scope, in: &work)
            }
            // A counter is a sum of many records. Cache the subtotal of the records that are final.
            for index in part.writes.indices {
                guard let counter = part.increment(at: index)?.counter else { continue }
                let live: [RecordVersion] = work.liveVersions(counter)
                work.cache.cacheSubtotal(
                    counter, live: live, writer: writer.author.current.generation)
            }
            // *Rights* are the amount that a server may subtract from a counter. `succession` says
            // who inherits a former server's rights. `spread` says who receives new rights.
            var planner = WritePlanner(
                author: writer.author.current, merge: policy.policy.merge, replays: replays,
                succession: policy.policy.merge == .counter
                    ? rights.succession(in: part.scope) : RightsSuccession(),
                spread: rights.spread(in: part.scope, under: policy.policy))
            planner.now = writer.author.upcomingStamp
            planner.purgeRule = purgeRule
            // `VersionRepair` needs a retry's records to recognise a first attempt that lands late.
            if part.skipsUnchanged, !part.isRetry, policy.policy.merge == .register {
                planner.unchangedPuts = UnchangedPuts(
                    author: writer.author.current, origin: part.origin,
                    erasures: erasures[part.scope],
                    mayLackRecords: replays.missingRecords.mayAffect(part.scope))
            }
            plans.append(.write(policy, try planner.plan(part, cost: &cost, in: work)))
        }
        return plans
    }

    /// Numbers each new record whose write asks for a serial number, such as an invoice number. The
    /// numbers are used up only when the returned allocator is saved.
    private func assignSerialNumbers(
        to plans: inout [PartPlan], of parts: [RequestPart], in work: Workspace
    ) throws(WriteRefusal) -> SeriesAllocator {
        var allocator: SeriesAllocator = allocator
        for (position, part) in parts.enumerated() {
            guard case .write(let policy, var plan) = plans[position] else { continue }
            for (index, write) in part.writes.enumerated() {
                guard let series = write.series, case .record = plan.steps[index] else { continue }
                plan.serialNumbers[index] = try allocator.next(of: series, in: part.scope, work)
            }
            plans[position] = .write(policy, plan)
        }
        return allocator
    }

    private func apply(
        _ plan: WritePlan, of part: RequestPart, under policy: Workspace.IdentifiedPolicy,
        with writer: inout LogWriter, in work: inout Workspace, followUps: inout FollowUps
    ) -> [Receipt] {
        let merge: MergeKind = policy.policy.merge
        // A retry's mark takes 3 bytes of each record, and is left out if there is no room.
        let bytes: Int = plan.byteCountWithWriters + (part.isRetry ? 3 * plan.recordCount : 0)
        let isMarked: Bool = part.isRetry && bytes <= CommitHeader.recordBytesMax
        // The writes of one scope share a commit, so that every peer takes all of them or none.
        writer.reserve(
            records: plan.recordCount, bytes: bytes, of: part.scope,
            under: policy.id, in: &work)
        // Save the timestamp and log position at which the request begins. If another server
        // applies the request too, `VersionRepair` uses both to recognise newer writes.
        let attempts: RequestAttempts? = part.identity.map {
            RequestAttempts(
                fingerprint: $0.fingerprint, firstStamp: writer.author.upcomingStamp,
                startDots: merge == .register || merge == .fields
                    ? [writer.peekNextDot(of: part.scope, in: work)] : [])
        }
        var receipts: [Receipt] = []
        receipts.reserveCapacity(plan.steps.count)
        for index in plan.steps.indices {
            let key: RecordKey = part.writes[index].key
            let target = Target(
                key: key, scope: part.scope, policy: policy.id, merge: merge,
                serial: plan.serialNumbers[index],
                isNewKey: work.liveVersions(key, in: part.scope).isEmpty,
                effect: part.writes[index].effect, hasWriters: plan.hasWriters)
            receipts.append(
                apply(
                    step: index, of: plan, to: target, with: &writer, in: &work,
                    followUps: &followUps
                ) { isNew in
                    part.extensions(
                        of: index, isNew: isNew, withFingerprint: plan.hasFingerprints,
                        withWriter: target.hasWriters, withRetryMark: isMarked)
                })
        }
        store(receipts, of: part, plan: plan, attempts: attempts, in: &work)
        work.counts.written += receipts.count
        if !plan.hasWriters { for index in receipts.indices { receipts[index].lacksWriter = true } }
        return ReplayEvidence.add(to: receipts, of: part, in: work)
    }

    /// Appends the records of one write: none, one, or one for each field that changes.
    private func apply(
        step: Int, of plan: WritePlan, to target: Target, with writer: inout LogWriter,
        in work: inout Workspace, followUps: inout FollowUps,
        extensions: (_ isNewKey: Bool) -> Extensions
    ) -> Receipt {
        let (key, scope) = (target.key, target.scope)
        let isNewKey: Bool = target.isNewKey
        var lastDot: Dot?
        var value: Int64?
        switch plan.steps[step] {
        case .nothing: break
        case .replayedLogRecord(let receipt): return receipt.replayed
        case .replayedIncrement(let increment):
            if let receipt = replays.receipt(for: increment, in: work) { return receipt.replayed }
        case .record(let content):
            lastDot = append(
                content, extensions(isNewKey), to: target, with: &writer, in: &work,
                followUps: &followUps)
        case .fields(let contents):
            let shared: Extensions = extensions(isNewKey)
            for content in contents {
                lastDot = append(
                    content, shared, to: target, with: &writer, in: &work, followUps: &followUps)
            }
        case .increment(let planned):
            let (name, increment) = (planned.counter, planned.value)
            let dot: Dot = writer.nextDot(
                of: scope, under: target.policy, merge: target.merge, in: &work,
                followUps: &followUps)
            var cell: CounterCell = cellWriter.nextCell(
                of: name, adding: increment, succession: plan.succession, under: plan.purgeRule,
                by: dot.author, in: work)
            // `cell` is this server's subtotal of the counter. An addition creates rights to
            // subtract, and the cell records any transfer of these rights to other servers. If the
            // transfers do not fit in the cell, this server keeps the rights until a peer asks.
            cell = plan.shift(of: increment.amount, for: key).applied(to: cell) ?? cell
            let decrementHasFloor: Bool? =
                if case .increment(..<0, let floor) = target.effect { floor } else { nil }
            cellWriter.append(
                cell, of: name, at: dot, hasFloor: decrementHasFloor, with: &writer, in: &work,
                followUps: &followUps)
            lastDot = dot
            value = work.counter(name, writer: dot.author.generation).value
        }
        let isOnlyVersion: Bool = isNewKey && target.merge != .fields
        let live: [Dot] =
            lastDot.flatMap { isOnlyVersion ? [$0] : nil }
            ?? work.liveVersions(key, in: scope).map(\.dot)
        var receipt = Receipt(
            dot: lastDot, live: live, isNew: lastDot != nil && isNewKey, value: value,
            number: target.serial)
        receipt.keepsVersions = target.merge == .fields && !isNewKey && live.count > 1
        return receipt
    }

    private func append(
        _ content: RecordContent, _ requested: Extensions, to target: Target,
        with writer: inout LogWriter, in work: inout Workspace, followUps: inout FollowUps
    ) -> Dot {
        let dot: Dot = writer.nextDot(
            of: target.scope, under: target.policy, merge: target.merge, in: &work,
            followUps: &followUps)
        let stamp: HybridTime = writer.author.nextStamp(
            for: target.key, after: erasures[target.scope])
        var extensions: Extensions = content.extensions(
            ofRequest: target.serial.map { requested.setting($0.field) } ?? requested)
        if target.hasWriters,
            let name = content.preservedWriter(
                from: work.liveVersions(target.key, in: target.scope))
        {
            extensions = extensions.setting(name.field)
        }
        let preserved: HybridTime? = content.preservedStamp(
            from: work.liveVersions(target.key, in: target.scope))
        let record = Record(
            kind: content.kind, stamp: preserved ?? stamp, key: target.key, part: content.field,
            context: causalContext(
                of: content.field, at: dot, target: target, by: writer, in: &work),
            contentType: content.contentType, body: content.body,
            extensions: extensions)
        writer.append(
            record, at: dot, merge: target.merge, to: target.scope, in: &work, followUps: &followUps
        )
        return dot
    }

    /// Returns the version vector that makes a new record supersede the key's or field's versions.
    private func causalContext(
        of field: [UInt8], at dot: Dot, target: Target, by writer: LogWriter,
        in work: inout Workspace
    ) -> Context {
        // A new object has only the other fields of this write.
        if target.isNewKey || target.merge == .log { return .empty }
        let live: [RecordVersion] = work.liveVersions(target.key, in: target.scope)
            .filter { $0.isWithin(field) }
        if live.isEmpty { return .empty }
        let write = Version(
            dot: dot, part: field, context: .empty, stamp: writer.author.stamp, merge: target.merge)
        let versions: [Version] = live.map(\.mergeInput)
        let context: Context = Merge.context(
            of: write, after: versions, generations: writer.generations(of: target.scope, in: work))
        let untruncatedCount: Int = versions.reduce(versions.count) { $0 + $1.context.dots.count }
        if untruncatedCount > Context.entriesMax, context.dots.count == Context.entriesMax {
            work.counts.contextsTruncated += 1
        }
        return context
    }

    /// Stores the idempotency entries that answer a retry. Each newly applied increment gets an
    /// entry. The whole part gets an entry too, unless any increment had been counted before.
    private func store(
        _ receipts: [Receipt], of part: RequestPart, plan: WritePlan, attempts: RequestAttempts?,
        in work: inout Workspace
    ) {
        guard let identity = part.identity else { return }
        if identity.isKeyOnly {
            let dot: Dot? = receipts.last { $0.dot != nil }?.dot
            KeyOnlyRequest.store(identity, at: dot, attempts: attempts, in: &work)
        }
        if !plan.replaysIncrements {
            work.storeIdempotencyEntry(
                part.entryKeys.own,
                IdempotencyEntry(
                    requestHash: identity.contentHash, receipts: receipts.map(\.compacted),
                    attempts: attempts))
        }
        for (index, step) in plan.steps.enumerated() {
            guard case .increment(let increment) = step, let dot = receipts[index].dot else {
                continue
            }
            let live: [RecordVersion] = work.liveVersions(increment.counter)
            let count: UInt64 = IncrementEntries.count(of: dot.author, among: live)
            work.storeIdempotencyEntry(
                increment.entryKeys.own,
                IncrementEntries.entry(increment.value, at: dot, ordinal: count, attempts: attempts)
            )
        }
    }
}
