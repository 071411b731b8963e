// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Plans a request's writes to one scope (a `RequestPart`), and checks their conditions and limits
/// without changing anything.
///
/// A counter is the sum of *cells*, the records with each node's subtotal. To keep a counter from
/// going below zero (its *floor*), each node may subtract only its own share (its *rights*).
struct WritePlanner {
    private let author: Author
    private let merge: MergeKind
    private let replays: ReplayLookup
    private let counterLimits: CounterLimits
    private let rightsCheck: RightsCheck
    /// Who inherits the rights of former servers.
    private let succession: RightsSuccession
    /// Which servers receive the rights that an addition creates.
    private let spread: RightsSpread
    /// The time from which each write's time to live is measured.
    var now: HybridTime = HybridTime(0)
    /// Nil if every put gets a record.
    var unchangedPuts: UnchangedPuts?
    /// Nil unless the scope holds counters.
    var purgeRule: PurgeRule?

    init(
        author: Author, merge: MergeKind, replays: ReplayLookup, succession: RightsSuccession,
        spread: RightsSpread = RightsSpread()
    ) {
        (self.author, self.merge, self.replays) = (author, merge, replays)
        (self.succession, self.spread) = (succession, spread)
        counterLimits = CounterLimits(author: author)
        rightsCheck = RightsCheck(author: author, succession: succession, spread: spread)
    }

    /// Plans the writes in order, each against the state that the earlier ones will leave.
    ///
    /// - Parameter cost: That of the whole request so far. It also grows if the part is refused.
    func plan(
        _ part: RequestPart, cost: inout WriteCost, in work: Workspace
    ) throws(WriteRefusal) -> WritePlan {
        var keys: [RecordKey: PlannedKey] = [:]
        // Skip the dictionary if no later write or patch validator will need a key's state.
        let tracksKeys: Bool = merge == .fields || Self.repeatsKey(part.writes)
        if tracksKeys { keys.reserveCapacity(part.writes.count) }
        var plan = WritePlan(succession: succession, spread: spread, purgeRule: purgeRule)
        plan.steps.reserveCapacity(part.writes.count)
        for index in part.writes.indices {
            let write: Write = part.writes[index]
            let isFirstVisit: Bool = keys[write.key] == nil
            // A key that stayed in the dictionary would be copied when it changes.
            var key: PlannedKey =
                keys.removeValue(forKey: write.key)
                ?? state(of: KeyName(scope: part.scope, key: write.key), in: work)
            if isFirstVisit { cost.recordsRead += WriteCost.weight(of: key.stored) }
            let step: PlannedWrite
            do throws(WriteRefusal) {
                defer { cost.mergedBytes += key.fields?.takeMergedBytes() ?? 0 }
                step = try self.step(for: write, at: index, of: part, key: &key, in: work)
            } catch {
                let refusal: WriteRefusal = addingLaterShortages(
                    error, after: index, of: part, in: work)
                throw part.positions.attribute(refusal, toWrite: index)
            }
            if case .increment(let increment) = step, increment.value.amount < 0 {
                plan.decremented.insert(write.key)
            }
            if let shift = key.shift { plan.shifts[write.key] = shift }
            let records: Int = step.recordCount
            if records > 0 {
                plan.recordCount += records
                plan.byteCount += size(
                    of: step, for: write, key: key, hasRequestID: part.identity != nil)
                plan.byteCount += records * (part.origin?.fieldByteCount ?? 0)
                addSenderBytes(of: step, in: part, to: &plan)
                if write.series != nil { plan.byteCount += SerialNumber.fieldByteCountMax }
                if write.ttlSeconds != nil || write.isExpiry || merge == .fields {
                    plan.byteCount += step.contents.reduce(0) { $0 + $1.expiryByteCount }
                }
                // The real dot is not assigned yet, so use a placeholder that no record has.
                key.lastWriteDot = Dot(author: author, sequence: Dot.sequenceMax - UInt64(index))
                key.hasValue = key.fields?.hasValue ?? (write.kind == .put)
            }
            plan.steps.append(step)
            if tracksKeys { keys[write.key] = key }
            if case .fields(let contents) = step { cost.add(contents, of: write) }
            // A single write cannot be split, so every key must stay writable whatever it holds.
            if part.requestWriteCount > 1 { try cost.checkLimitsOfBatch() }
            try Self.checkSize(of: plan)
        }
        // A record without its writer would belong to nobody.
        if part.writes.contains(where: \.needsOwnership) {
            plan.byteCount += plan.writerByteCount
            plan.writerByteCount = 0
        }
        try Self.checkSize(of: plan)
        let objection: WriteRefusal? = part.validator?(
            PatchResult.all(of: part.writes, keys), &cost.validationSteps)
        if let objection { throw objection }
        return plan
    }

    private static func checkSize(of plan: WritePlan) throws(WriteRefusal) {
        guard plan.byteCount <= CommitHeader.recordBytesMax else {
            throw .limit(
                "the batch has at least \(plan.byteCount) bytes of records; the limit is \(CommitHeader.recordBytesMax)"
            )
        }
        guard plan.recordCount <= CommitHeader.recordsMax else {
            throw .limit(
                "the batch writes at least \(plan.recordCount) fields; the limit is \(CommitHeader.recordsMax)"
            )
        }
    }

    /// Adds the size of a write's extensions for its writer and for a key-only request.
    private func addSenderBytes(
        of step: PlannedWrite, in part: RequestPart, to plan: inout WritePlan
    ) {
        if merge == .counter { return }
        plan.writerByteCount += step.recordCount * (part.writer?.fieldByteCount ?? 0)
        if case .fields(let contents) = step {
            // A copy of an unchanged field keeps its own writer.
            plan.writerByteCount += contents.count { $0.isAutomatic } * WriterName.fieldByteCountMax
        }
        guard part.identity?.isKeyOnly == true else { return }
        plan.byteCount +=
            step.recordCount * (RequestFingerprint.fieldByteCount + RequestShape.fieldByteCount)
    }

    private static func repeatsKey(_ writes: [Write]) -> Bool {
        if writes.indices.dropFirst().allSatisfy({ writes[$0 - 1].key < writes[$0].key }) {
            return false
        }
        return Set(writes.lazy.map(\.key)).count < writes.count
    }

    /// If a decrement was refused for lack of rights, adds the rights that the later writes lack.
    /// The server can then ask its peers for all missing rights at once.
    private func addingLaterShortages(
        _ refusal: WriteRefusal, after index: Int, of part: RequestPart, in work: Workspace
    ) -> WriteRefusal {
        guard case .floor(var shortage) = refusal, !shortage.holders.isEmpty else { return refusal }
        var seen: Set<RecordKey> = [shortage.missingRights.key]
        for write in part.writes.dropFirst(index + 1)
        where shortage.laterNeeds.count < RightsSearch.laterNeedsMax
            && seen.insert(write.key).inserted
        {
            guard case .increment(let amount, _) = write.effect else { continue }
            let name = KeyName(scope: part.scope, key: write.key)
            let view: CounterView = work.counter(name, writer: author.generation)
            do throws(WriteRefusal) {
                if amount != 0 { try CounterLimits.check(amount: amount) }
                var key: PlannedKey = state(of: name, in: work)
                try rightsCheck.check(write, of: name, view: view, planned: &key)
            } catch {
                // Any other refusal is reported when its write has its turn.
                guard case .floor(let other) = error else { continue }
                shortage.laterNeeds.append(
                    RightsSearch.Need(other.missingRights, holders: other.holders))
            }
        }
        return .floor(shortage)
    }

    private func state(of name: KeyName, in work: Workspace) -> PlannedKey {
        let live: [RecordVersion] = work.liveVersions(name)
        // The next record's causal context names at most the live versions and their contexts.
        let dotCount: Int = live.reduce(live.count) { $0 + $1.record.context.dots.count }
        var key = PlannedKey(
            stored: live, hasValue: live.contains { $0.record.kind == .put },
            contextCount: min(dotCount, Context.entriesMax))
        switch merge {
        case .counter:
            // Estimate the size of the next cell, plus 64 spare bytes. The next cell combines this
            // node's existing cells, except full cells, which have `generationsMax` entries.
            let cellsToMerge: [RecordVersion] = live.filter { version in
                let generations: Int =
                    version.cell?.entries.count {
                        $0.count > 0 && $0.generation != author.generation
                    } ?? 0
                return version.dot.author.node == author.node
                    && generations < CounterTuning.generationsMax
            }
            key.cellBytes = cellsToMerge.reduce(64) { size, version in
                version.record.extensions.fields.reduce(size + version.record.body.count) {
                    $0 + $1.bytes.count
                }
            }
            key.cellBytes += spread.receiverCount * CounterCell.Transfer.bytesMax
            if succession.count > 0 || succession.usesReserves {
                let view: CounterView = work.counter(name, writer: author.generation)
                let rights = CounterRights(view.cells, succession: succession)
                let sources = rights.inherited(by: author.node) + rights.reserves
                key.cellBytes += RightsClaim.bytesMax(for: sources.count)
            }
            key.contextCount = 0
        case .fields:
            let fields = FieldDraft(live)
            key.hasValue = fields.hasValue
            key.fields = fields
        case .register, .log: break
        }
        return key
    }

    private func step(
        for write: Write, at index: Int, of part: RequestPart, key: inout PlannedKey,
        in work: Workspace
    ) throws(WriteRefusal) -> PlannedWrite {
        let scope: Scope = part.scope
        guard write.effect.isSupported(merge) else {
            throw .wrongMerge(
                "\(scope.namespace) is a \(merge.name) namespace, which does not support \(write.effect.name)"
            )
        }
        guard write.series == nil || merge == .log else {
            throw .wrongMerge(
                "\(scope.namespace) is a \(merge.name) namespace; only the entries of a log take receipt numbers"
            )
        }
        if case .increment(let amount, _) = write.effect {
            if amount != 0 || write.move == nil { try CounterLimits.check(amount: amount) }
            guard let increment = part.increment(at: index) else {
                throw .missingIdempotencyKey(write.key)
            }
            let name: KeyName = increment.counter
            let view: CounterView = work.counter(
                name, writer: author.generation, adding: increment.value)
            // The retry of a counted increment must succeed, even if the condition now fails.
            if try replays.isCounted(increment, by: view, in: work) {
                return .replayedIncrement(increment)
            }
            try checkCondition(of: write, on: key, in: scope)
            if purgeRule?.hasExpired(counter: key.stored) == true {
                try RightsCheck.checkExpired(write, of: name, planned: key)
            }
            try rightsCheck.check(write, of: name, view: view, planned: &key)
            try counterLimits.add(amount, to: &key, named: write.key, view: view)
            return .increment(increment)
        }
        if merge == .log, let receipt = replays.receiptForLogRecord(at: index, of: part, in: work) {
            return .replayedLogRecord(receipt)
        }
        try checkCondition(of: write, on: key, in: scope)
        if write.needsOwnership, !key.isOwned(by: part.writer) { throw .notOwner(write.key) }
        if key.lastWriteDot == nil, unchangedPuts?.canSkip(write, over: key.stored) == true {
            return .nothing
        }
        let lifetime: Lifetime? = write.ttlSeconds.map { Lifetime(seconds: $0, start: now) }
        switch write.effect {
        // A tombstone for a key without a value would delete nothing, and be stored for ever.
        case .delete where !key.hasValue: return .nothing
        case .delete:
            key.fields?.delete()
            return .record(RecordContent(.delete).with(Lifetime?.none, isAutomatic: write.isExpiry))
        case .put(let type, let body) where merge != .fields:
            return .record(RecordContent(.put, contentType: type, body: body).with(lifetime))
        case .put(_, let body), .patch(let body):
            let isPatch: Bool = if case .patch = write.effect { true } else { false }
            let contents: [RecordContent]? = try key.fields?.change(
                write.key, to: body, isPatch: isPatch, lifetime: lifetime)
            return .fields(contents ?? [])
        case .increment: return .nothing
        }
    }

    /// Checks the client's precondition, that a patch does not revive an expired object by
    /// accident, and that a key of a log is written only once.
    private func checkCondition(
        of write: Write, on key: PlannedKey, in scope: Scope
    ) throws(WriteRefusal) {
        guard
            write.condition == .none
                || write.condition.isMet(by: key.entityTag, hasValue: key.hasValue)
        else { throw .preconditionFailed(current: key.entityTag) }
        if case .patch = write.effect, write.condition == .none, write.ttlSeconds == nil,
            key.hasExpired
        {
            throw .expired(write.key)
        }
        guard merge == .log, key.lastWriteDot != nil || !key.stored.isEmpty else { return }
        // All policies of a namespace share one key, so that key may be written again.
        let isPolicy: Bool =
            scope == NamespacePolicy.scope && DocumentAdmission.isPolicyKey(write.key)
        guard isPolicy else { throw .exists(write.key) }
    }

    /// An upper bound of the bytes of a write's records.
    private func size(
        of step: PlannedWrite, for write: Write, key: PlannedKey, hasRequestID: Bool
    ) -> Int {
        func record(body: Int, field: Int = 0, context: Int) -> Int {
            // Each record in a commit is charged 4 bytes for its length.
            4 + field + (hasRequestID ? RequestInfo.fieldByteCount : 0)
                + Record.size(
                    key: write.key.utf8.count, contentType: write.contentType.utf8.count,
                    body: body, context: min(context, Context.entriesMax))
        }
        switch step {
        case .nothing, .replayedIncrement, .replayedLogRecord: return 0
        case .record(let content):
            return record(body: content.body.count, context: key.contextCount)
        case .increment: return record(body: key.cellBytes, context: 0)
        case .fields(let contents):
            return contents.reduce(0) { size, content in
                // A record with an empty field name applies to the whole key.
                let dots: Int? =
                    content.field.isEmpty
                    ? key.contextCount : key.fields?.contextSize(of: content.field)
                return size
                    + record(
                        body: content.body.count, field: content.field.count, context: dots ?? 0)
            }
        }
    }
}
