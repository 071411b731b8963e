// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// Why a client's request was refused. A refused request writes no record.
package enum WriteRefusal: Error, Hashable, Sendable {
    case unknownNamespace(String)
    /// The policy does not let this node write there.
    case notGranted(Scope)
    /// This node was revoked, so no peer would accept its writes.
    case revoked
    /// The key does not meet the write's condition. `current` is its entity tag.
    case preconditionFailed(current: String?)
    /// The client may change only its own keys, and this one has a value of another writer.
    case notOwner(RecordKey)
    /// A patch would leave a permanent fragment of an object whose time to live has ended.
    case expired(RecordKey)
    /// A write-once key already has a value.
    case exists(RecordKey)
    /// The idempotency key was used for another request.
    case idempotencyMismatch
    /// The namespace's merge kind does not support the write.
    case wrongMerge(String)
    /// A namespace that merges by field needs a JSON object with valid field names.
    case notFields(String)
    /// An increment has no idempotency key, so its retry could not be recognised.
    case missingIdempotencyKey(RecordKey)
    /// An increment is zero or out of range.
    case amount(String)
    case counterFull(String)
    /// A decrement that must not go below zero exceeds the counter's value or this server's rights.
    case floor(FloorShortage)
    /// This server has promised never to apply the request, so that its refusal is final.
    case fenced(RequestFence.Reason)
    case outcomeUnknown(UnknownOutcome)
    /// The writer generation that the request requires has ended.
    case generationEnded
    /// A higher number has superseded the request's `FencingToken`.
    case lockLost
    case limit(String)
    /// The request costs more than `WriteRequest.isPaid` accepts.
    case unpaid(WriteCost)
    /// The value violates its schema. See `WriteRequest.Part.validationError`.
    case objection(String)
    /// The write with this index in a client's batch was refused.
    indirect case inBatch(Int, WriteRefusal)
}

extension WriteRefusal: CustomStringConvertible {
    package var description: String {
        switch self {
        case .unknownNamespace(let name):
            "unknown namespace '\(name)' (run: meshctl namespace list)"
        case .notGranted(let scope):
            "this server may not write to \(scope)"
                + (scope.isBuiltIn ? "; write to a central server instead" : "")
        case .revoked: "this server was revoked and accepts no writes; use another server"
        case .preconditionFailed(let current):
            "the key's current version is \(current ?? "none"), which does not match the condition"
        case .notOwner(let key):
            "another client wrote '\(key)', and the token may change only its own records"
        case .expired(let key):
            "'\(key)' has expired, so the patch would leave a fragment; put the whole object, or give the patch a ttl or If-None-Match: *"
        case .exists(let key): "'\(key)' already exists, and the namespace is write-once"
        case .idempotencyMismatch: "the idempotency key was already used for a different request"
        case .wrongMerge(let message), .notFields(let message), .amount(let message),
            .counterFull(let message), .limit(let message), .objection(let message):
            message
        case .missingIdempotencyKey(let key):
            "an increment of '\(key)' needs an Idempotency-Key, so that a retry counts only once"
        case .floor(let shortage): shortage.description
        case .fenced:
            "another attempt of this request was refused for good; a new request needs a new idempotency key"
        case .outcomeUnknown(let cause): cause.description
        case .generationEnded: "too many writes are waiting; try again"
        case .lockLost: "another writer has taken over, with a higher fencing token"
        case .unpaid:
            "this guest or those who share its allowance have read and written too many records; try again"
        case .inBatch(_, let cause): cause.description
        }
    }
}

/// Explains why a decrement of a bounded counter was refused. The counter's value is divided into
/// rights, and each server may subtract only those that it holds.
package struct FloorShortage: Hashable, Sendable {
    package let missingRights: RightsMessage
    /// The counter's value, as far as this server knows.
    package let value: Int64
    /// How much of the value this server may subtract.
    package let ownRights: Int64
    /// The other servers with rights, the largest holder first.
    package let holders: [CounterRights.Holder]
    /// The rights that later writes of the request lack.
    package var laterNeeds: [RightsSearch.Need] = []
    package var batchIndex: Int?
    /// Explains a `value` that differs from the counter's, as when a part of it is set aside.
    var remark: String = ""
}

extension FloorShortage: CustomStringConvertible {
    package var description: String {
        let left = "'\(missingRights.key)' has \(value) left\(remark)"
        return holders.isEmpty
            ? left
            : left
                + "; this server holds the rights to \(ownRights) and could not obtain more from its peers"
    }
}
