// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// What one write of an app comes to, before anything is changed.
enum PlannedWrite {
    /// No record: there is nothing to delete.
    case nothing
    /// No record: the increment was taken before.
    case known(Increment)
    /// No record: the log already has this request's entry.
    case logged(Receipt)
    /// One record.
    case record(PartialWrite)
    /// A record for each field that changes, and of the key as a whole.
    case fields([PartialWrite])
    /// The next state of this node's cell.
    case increment(Increment)
}

/// A record to be written: a value, or a deletion, of a key or of a part of it.
struct PartialWrite {
    let kind: Record.Kind
    let part: [UInt8]
    let contentType: String
    let body: [UInt8]

    init(
        _ kind: Record.Kind, part: [UInt8] = [], contentType: String = "", body: [UInt8] = []
    ) {
        (self.kind, self.part) = (kind, part)
        (self.contentType, self.body) = (contentType, body)
    }
}

/// Writes are judged before any is made: a request stands or falls whole.
extension RecordTransaction {
    struct Plan {
        var steps: [PlannedWrite] = []
        var recordCount = 0
        var byteCount = 0

        /// Whether fingerprints fit too. They do not count against the limit of a batch.
        var hasFingerprints: Bool { fingerprintedByteCount <= CommitHeader.recordBytesMax }

        var fingerprintedByteCount: Int {
            byteCount + recordCount * RequestFingerprint.fieldByteCount
        }

        /// Whether all of it is this server's own to remember.
        var isOwn: Bool {
            !steps.contains { if case .known = $0 { true } else { false } }
        }
    }

    /// A key as the writes of one request find it, one after the other.
    struct KeyPlan {
        var live: [Dot]
        var holdsValue: Bool
        var contextCount: Int
        /// What the request has added to a counter so far, and in how many writes.
        var added: (amount: Int64, count: Int) = (0, 0)
        /// The most bytes that this node's cell has.
        var cellBytes = 0
        /// The fields; nil where the key has none.
        var fields: FieldDraft?
    }

    /// Judges the writes of one scope in order, each on the state that the ones before it leave,
    /// without changing anything.
    func plan(
        _ request: RequestPart, _ merge: MergeKind
    ) throws(WriteRefusal) -> Plan {
        var keys: [RecordKey: KeyPlan] = [:]
        keys.reserveCapacity(request.writes.count)
        var plan = Plan()
        for (index, write) in request.writes.enumerated() {
            var key = keys[write.key] ?? keyPlan(live(write.key, in: request.scope), merge)
            let step = try step(write, at: index, &key, of: request, merge: merge)
            let records = count(step)
            if records > 0 {
                plan.recordCount += records
                plan.byteCount += size(step, of: write, key, isNamed: request.naming != nil)
                plan.byteCount += records * (request.origin?.fieldByteCount ?? 0)
                // No author has this place: it stands for the one that the record will have.
                key.live = [Dot(author: author, sequence: Dot.sequenceMax - UInt64(index))]
                key.holdsValue = key.fields?.holdsValue ?? (write.kind == .put)
            }
            plan.steps.append(step)
            keys[write.key] = key
        }
        guard plan.byteCount <= CommitHeader.recordBytesMax else {
            throw .limit(
                "the batch has \(plan.byteCount) bytes of records; the limit is \(CommitHeader.recordBytesMax)"
            )
        }
        guard plan.recordCount <= CommitHeader.recordsMax else {
            throw .limit(
                "the batch writes \(plan.recordCount) fields; the limit is \(CommitHeader.recordsMax)"
            )
        }
        if let refusal = request.validator?(PatchResult.all(of: request.writes, keys)) {
            throw refusal
        }
        return plan
    }

    private func keyPlan(_ live: [HeldVersion], _ merge: MergeKind) -> KeyPlan {
        let entries = live.reduce(live.count) { $0 + $1.record.context.dots.count }
        var plan = KeyPlan(
            live: live.map(\.dot), holdsValue: live.contains { $0.record.kind == .put },
            contextCount: min(entries, Context.entriesMax))
        switch merge {
        case .counter:
            // The next cell joins those that are not full.
            let joined = live.filter { version in
                let lives = version.cell?.entries.count { $0.count > 0 && $0.life != life } ?? 0
                return version.dot.author.node == context.node && lives < CounterTuning.livesMax
            }
            plan.cellBytes = joined.reduce(64) {
                $0 + $1.record.body.count + ($1.record.extensions[Cancellation.tag]?.count ?? 0)
            }
            plan.contextCount = 0
        case .fields:
            let fields = FieldDraft(live)
            plan.holdsValue = fields.holdsValue
            plan.fields = fields
        case .register, .log: break
        }
        return plan
    }

    private func check(
        _ write: Write, _ key: KeyPlan, in scope: Scope, merge: MergeKind
    ) throws(WriteRefusal) {
        let current = key.live.isEmpty ? nil : EntityTag.of(key.live)
        guard write.condition.holds(of: current, holdsValue: key.holdsValue) else {
            throw .preconditionFailed(current: current)
        }
        guard merge == .log else { return }
        let isOfPolicies =
            scope == NamespacePolicy.scope && DocumentAdmission.isOfPolicies(write.key)
        guard key.live.isEmpty || isOfPolicies else { throw .exists(write.key) }
    }

    private func step(
        _ write: Write, at index: Int, _ key: inout KeyPlan, of request: RequestPart,
        merge: MergeKind
    ) throws(WriteRefusal) -> PlannedWrite {
        let scope = request.scope
        guard write.effect.isOf(merge) else {
            throw .wrongMerge(
                "\(scope.namespace) is a \(merge.name) namespace, which does not support \(write.effect.name)"
            )
        }
        if case .increment(let amount, let hasFloor) = write.effect {
            let increment = try increment(write, amount, at: index, of: request)
            // What was counted before has its answer, whatever became of the key since.
            let stored = entries(for: increment, of: write.key, in: scope)
            if known(increment, of: write.key, in: scope, among: stored) != nil {
                return .known(increment)
            }
            guard stored.isEmpty else { throw .idempotencyMismatch }
            try check(write, key, in: scope, merge: merge)
            if hasFloor { try checkFloor(increment, key, key: write.key, in: scope) }
            try add(increment, to: &key, write.key, in: scope)
            return .increment(increment)
        }
        if merge == .log, let receipt = logged(at: index, of: request) { return .logged(receipt) }
        try check(write, key, in: scope, merge: merge)
        switch write.effect {
        // Where no value is, a deletion would be evidence against nothing, kept for ever.
        case .delete where !key.holdsValue: return .nothing
        case .delete:
            key.fields?.delete()
            return .record(PartialWrite(.delete))
        case .put(let type, let body) where merge != .fields:
            return .record(PartialWrite(.put, contentType: type, body: body))
        case .put(_, let body):
            return .fields(try key.fields?.change(write.key, to: body, isPatch: false) ?? [])
        case .patch(let body):
            return .fields(try key.fields?.change(write.key, to: body, isPatch: true) ?? [])
        case .increment: return .nothing
        }
    }

    private func count(_ step: PlannedWrite) -> Int {
        switch step {
        case .nothing, .known, .logged: 0
        case .record, .increment: 1
        case .fields(let parts): parts.count
        }
    }

    /// The most bytes that the records of a write can have.
    private func size(
        _ step: PlannedWrite, of write: Write, _ key: KeyPlan, isNamed: Bool
    ) -> Int {
        func record(_ body: Int, part: Int = 0, context: Int) -> Int {
            4 + part + (isNamed ? RequestName.fieldByteCount : 0)
                + Record.size(
                    key: write.key.utf8.count, contentType: write.contentType.utf8.count,
                    body: body, context: min(context, Context.entriesMax))
        }
        switch step {
        case .nothing, .known, .logged: return 0
        case .record(let part): return record(part.body.count, context: key.contextCount)
        case .increment: return record(key.cellBytes, context: 0)
        case .fields(let parts):
            return parts.reduce(0) { size, part in
                let places =
                    part.part.isEmpty ? key.contextCount : key.fields?.places(of: part.part)
                return size
                    + record(part.body.count, part: part.part.count, context: places ?? 0)
            }
        }
    }
}
