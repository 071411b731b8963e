// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// The records that a request will append to one scope, worked out before anything changes.
struct WritePlan {
    /// One step for each write.
    var steps: [PlannedWrite] = []
    /// The gapless numbers that writes have asked for, as for invoices, by the index of their step.
    var serialNumbers: [Int: SerialNumber] = [:]
    var recordCount: Int = 0
    /// An upper bound of the records' size, without request fingerprints.
    var byteCount: Int = 0
    /// An upper bound of the size of the writers' names that `byteCount` does not include.
    var writerByteCount: Int = 0
    /// Who inherits former servers' *rights*: the amounts that they could subtract from a counter.
    var succession: RightsSuccession = RightsSuccession()
    var spread: RightsSpread = RightsSpread()
    /// Nil unless the scope holds counters.
    var purgeRule: PurgeRule?
    var decremented: Set<RecordKey> = []
    /// The moves of the increments that name a holder.
    var shifts: [RecordKey: RightsShift] = [:]

    /// Where an increment's rights go. Without a holder, those of an addition are spread, unless
    /// the same request also subtracts from the counter.
    func shift(of amount: Int64, for key: RecordKey) -> RightsShift {
        if let shift = shifts[key] { return shift }
        return RightsShift(
            giving: decremented.contains(key) ? [] : spread.transfers(of: amount, key: key))
    }

    var byteCountWithFingerprints: Int {
        byteCount + recordCount * RequestFingerprint.fieldByteCount
    }

    /// Whether the commit has room for the request's fingerprint (a short hash) in each record.
    /// Fingerprints do not count against the size limit of a client's batch.
    var hasFingerprints: Bool { byteCountWithFingerprints <= CommitHeader.recordBytesMax }

    var byteCountWithWriters: Int { byteCountWithFingerprints + writerByteCount }

    /// Whether the commit has room for the writers' names, which do not count against it either.
    var hasWriters: Bool {
        writerByteCount == 0 || byteCountWithWriters <= CommitHeader.recordBytesMax
    }

    var replaysIncrements: Bool {
        steps.contains { if case .replayedIncrement = $0 { true } else { false } }
    }
}

/// What one write will append.
enum PlannedWrite {
    /// No record, because there is nothing to delete or the key has the value already.
    case nothing
    /// No record, because the increment has been counted before.
    case replayedIncrement(KeyedIncrement)
    /// No record, because the log already has this request's entry.
    indirect case replayedLogRecord(Receipt)
    case record(RecordContent)
    /// A record for each field that changes, and possibly one for the object as a whole.
    case fields([RecordContent])
    /// The next version of this node's *cell*, the record with its subtotal of the counter.
    case increment(KeyedIncrement)

    var contents: [RecordContent] {
        if case .fields(let contents) = self { return contents }
        if case .record(let content) = self { return [content] }
        return []
    }

    var recordCount: Int {
        switch self {
        case .nothing, .replayedIncrement, .replayedLogRecord: 0
        case .record, .increment: 1
        case .fields(let contents): contents.count
        }
    }
}

/// The content of a record: a value or a tombstone, for a key or for one of its fields.
struct RecordContent {
    let kind: Record.Kind
    /// The name of the field, or empty for the whole key.
    let field: [UInt8]
    let contentType: String
    let body: [UInt8]
    var lifetime: Lifetime?
    /// Whether the record yields to concurrent writes, because no client asked for its content. An
    /// example is the tombstone of an expired key.
    var isAutomatic: Bool = false

    init(_ kind: Record.Kind, field: [UInt8] = [], contentType: String = "", body: [UInt8] = []) {
        (self.kind, self.field) = (kind, field)
        (self.contentType, self.body) = (contentType, body)
    }
}

/// The state in which the earlier writes of a request will leave a key.
struct PlannedKey {
    /// The versions before the request.
    let stored: [RecordVersion]
    /// A placeholder for the dot (author and sequence) of the request's last write to the key.
    var lastWriteDot: Dot?
    var hasValue: Bool
    /// An upper bound of the entries in the next record's context.
    var contextCount: Int
    /// What the request has added to a counter so far, and in how many writes.
    var added: (amount: Int64, count: Int) = (0, 0)
    /// An upper bound of the size of this node's cell.
    var cellBytes: Int = 0
    /// Set if the write names a holder for the counter's rights.
    var shift: RightsShift?
    /// Nil unless the namespace merges JSON objects field by field.
    var fields: FieldDraft?

    /// Whether the key has no value, or only values of this writer. An earlier write of the request
    /// has passed this check already.
    func isOwned(by writer: WriterName?) -> Bool {
        !hasValue || lastWriteDot != nil
            || stored.allSatisfy { $0.record.kind == .delete || writer?.wrote($0.record) == true }
    }

    /// Whether the key's last change was the end of its time to live, and no client deleted it.
    var hasExpired: Bool {
        !hasValue && lastWriteDot == nil && stored.contains(where: \.record.isExpiry)
            && !stored.contains { $0.record.part.isEmpty && !$0.record.isExpiry }
    }

    var entityTag: String? {
        if let lastWriteDot { return EntityTag.of([lastWriteDot]) }
        return stored.isEmpty ? nil : EntityTag.of(stored.map(\.dot))
    }
}
