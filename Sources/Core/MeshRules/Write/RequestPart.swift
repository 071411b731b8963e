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
    /// The keys of the responses that this server and its neighbours gave to earlier attempts. Both
    /// are empty if the request has no idempotency key.
    let entryKeys: (own: String, neighbours: String)
    let origin: WriteOrigin?
    private let increments: [KeyedIncrement?]

    init(_ part: WriteRequest.Part, of request: WriteRequest, start: Int) {
        (scope, writes, positions) = (part.scope, part.writes, part.positions)
        (validationError, validator) = (part.validationError, part.validator)
        (self.start, requestWriteCount, isDryRun) = (start, request.count, request.isDryRun)
        (identity, requiredAuthor, origin) = (
            request.identity, request.requiredAuthor, request.origin
        )
        fencingToken = request.fencingToken
        isRetry = request.isRetry
        skipsUnchanged = request.skipsUnchanged
        guard let requestID = request.identity?.id else {
            entryKeys = ("", "")
            increments = []
            return
        }
        let own: String = RequestIdentity.localKey(requestID, in: part.scope)
        entryKeys = (own, IdempotencyEntry.neighbourPrefix + own)
        increments = part.writes.indices.map { index in
            guard case .increment(let amount, _) = part.writes[index].effect else { return nil }
            return KeyedIncrement(
                Increment(id: Increment.id(of: requestID, at: start + index), amount: amount),
                of: KeyName(scope: part.scope, key: part.writes[index].key))
        }
    }

    /// Returns nil if the write is not an increment, or if the request has no idempotency key.
    func increment(at index: Int) -> KeyedIncrement? {
        increments.isEmpty ? nil : increments[index]
    }

    /// The extension fields that identify the request and its origin in the record of one write.
    func extensions(of index: Int, isNew: Bool, withFingerprint: Bool) -> Extensions {
        if identity == nil, origin == nil { return .none }
        let originFields = origin.map { [$0.field] } ?? []
        guard let identity else { return Extensions(originFields) }
        let info = RequestInfo(
            id: identity.id, index: start + index, count: requestWriteCount, isNew: isNew)
        return Extensions(
            (withFingerprint ? [info.field, identity.fingerprintField] : [info.field])
                + originFields)
    }
}

/// A counter increment, with the keys under which earlier attempts of it are recorded.
final class KeyedIncrement: Sendable {
    let value: Increment
    let counter: KeyName
    let entryKeys: (own: String, neighbours: String)

    init(_ value: Increment, of counter: KeyName) {
        (self.value, self.counter) = (value, counter)
        entryKeys = IncrementEntries.keys(value.id, of: counter.key, in: counter.scope)
    }
}
