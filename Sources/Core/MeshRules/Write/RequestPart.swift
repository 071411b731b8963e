// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// The writes of a client's request to one scope, prepared for a transaction.
///
/// It combines a `WriteRequest.Part` with the request's options, which are documented there, and
/// with the keys under which the responses to earlier attempts are stored (idempotency entries).
final class RequestPart: Sendable {
    let scope: Scope
    let writes: [Write]
    let validationError: WriteRefusal?
    let validator: PatchResult.Validator?
    let positions: BatchPositions
    /// The index of this part's first write in the request.
    let start: Int
    let requestWriteCount: Int
    let identity: RequestIdentity?
    let requiredAuthor: Author?
    let fencingToken: FencingToken?
    let isDryRun: Bool
    let isRetry: Bool
    let skipsUnchanged: Bool
    let isPaid: (@Sendable (WriteCost) -> Bool)?
    /// The keys of the responses that this server and its neighbours gave to earlier attempts. Both
    /// are empty if the request has no idempotency key.
    let entryKeys: (own: String, neighbours: String)
    let origin: WriteOrigin?
    let writer: WriterName?
    private let increments: [KeyedIncrement?]

    init(_ part: WriteRequest.Part, of request: WriteRequest, start: Int) {
        (scope, writes, positions) = (part.scope, part.writes, part.positions)
        (validationError, validator) = (part.validationError, part.validator)
        (self.start, requestWriteCount, isDryRun) = (start, request.count, request.isDryRun)
        (identity, requiredAuthor, origin) = (
            request.identity, request.requiredAuthor, request.origin
        )
        fencingToken = request.fencingToken
        writer = request.writer
        isRetry = request.isRetry
        skipsUnchanged = request.skipsUnchanged
        isPaid = request.isPaid
        guard let requestID = request.identity?.id else {
            entryKeys = ("", "")
            increments = []
            return
        }
        let own: String = RequestIdentity.localKey(requestID, in: part.scope)
        entryKeys = (own, IdempotencyEntry.neighbourPrefix + own)
        let isKeyOnly: Bool = request.identity?.isKeyOnly == true
        var counts: [RecordKey: Int] = [:]
        increments = part.writes.indices.map { (index: Int) -> KeyedIncrement? in
            guard case .increment(let amount, _) = part.writes[index].effect else { return nil }
            let counter = KeyName(scope: part.scope, key: part.writes[index].key)
            let earlier: Int = counts[counter.key] ?? 0
            if isKeyOnly { counts[counter.key] = earlier + 1 }
            let id: UInt64 =
                isKeyOnly
                ? IncrementEntries.id(of: requestID, for: counter, after: earlier)
                : Increment.id(of: requestID, at: start + index)
            return KeyedIncrement(
                Increment(id: id, amount: amount), of: counter, isKeyOnly: isKeyOnly)
        }
    }

    var keyNames: [KeyName] { writes.map { KeyName(scope: scope, key: $0.key) } }

    /// Returns nil if the write is not an increment, or if the request has no idempotency key.
    func increment(at index: Int) -> KeyedIncrement? {
        increments.isEmpty ? nil : increments[index]
    }

    /// The extension fields that identify the request and its sender in the record of one write.
    func extensions(
        of index: Int, isNew: Bool, withFingerprint: Bool, withWriter: Bool = true,
        withRetryMark: Bool = false
    ) -> Extensions {
        if identity == nil, origin == nil, writer == nil { return .none }
        // The fields are appended in the order of their tags.
        var fields: [Extensions.Field] = []
        fields.reserveCapacity(3)
        if let identity {
            let info = RequestInfo(
                id: identity.id, index: start + index, count: requestWriteCount, isNew: isNew)
            fields.append(info.field)
            if withFingerprint || identity.isKeyOnly { fields.append(identity.fingerprintField) }
        }
        if let origin { fields.append(origin.field) }
        if let writer, withWriter { fields.append(writer.field) }
        if let shape = identity?.shape { fields.append(shape.field) }
        if withRetryMark { fields.append(.retried) }
        return Extensions(fields)
    }
}

/// A counter increment, with the keys under which earlier attempts of it are recorded.
final class KeyedIncrement: Sendable {
    let value: Increment
    let counter: KeyName
    let entryKeys: (own: String, neighbours: String)
    /// Whether an increment with the same ID is the same, whatever its amount.
    let isKeyOnly: Bool

    init(_ value: Increment, of counter: KeyName, isKeyOnly: Bool) {
        self.isKeyOnly = isKeyOnly
        (self.value, self.counter) = (value, counter)
        entryKeys = IncrementEntries.keys(value.id, of: counter.key, in: counter.scope)
    }
}
