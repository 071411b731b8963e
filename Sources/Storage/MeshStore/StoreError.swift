// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshIdentity
package import MeshReplication
package import MeshRules

/// Why a store operation failed. Nothing was changed unless the case says so.
package enum StoreError: Error, Hashable {
    /// The database failed; no further write may be acknowledged on this handle.
    case database(code: Int32, message: String)
    /// The transaction was rolled back. Reads still work.
    case diskFull
    /// The database server cannot be used for now, and why. A write's outcome may be unknown.
    case unavailable(String)
    case newerSchema(found: Int, known: Int)
    /// The files were written in a format that cannot be migrated in place.
    case olderSchema(found: Int, known: Int)
    case otherNode
    case leaseLost
    case inUse(pid: String)
    case unusable(String)
    case unknownNamespace(String)
    /// The policy does not let this node write there.
    case notGranted(Scope)
    case revoked
    case preconditionFailed(current: String?)
    /// A write-once key already exists.
    case exists(RecordKey)
    case idempotencyMismatch
    case lockLost
    /// The namespace's merge kind does not support such a write.
    case wrongMerge(String)
    /// A write to a `fields` namespace is not a JSON object with valid field names.
    case notFields(String)
    case missingIdempotencyKey(RecordKey)
    /// An increment is zero or out of range.
    case amount(String)
    /// A counter has no capacity for an increment.
    case counterFull(String)
    /// A decrement exceeds what a bounded counter has left, or the part allotted to this server.
    case floor(FloorShortage)
    /// This server has promised never to apply the request.
    case fenced(RequestFence.Reason)
    /// This attempt changed nothing, but another may take effect.
    case outcomeUnknown(UnknownOutcome)
    /// A write violates the described size limit.
    case limit(String)
    case schemaViolation(String)
    /// The write with this index in a client's batch was refused.
    indirect case inBatch(Int, StoreError)
    /// The scope lacks records that peers have yet to resend, so the answer could be wrong.
    case repairing(Scope)
    /// Too many jobs wait for the writer.
    case busy
    /// This server is leaving the mesh, so a new write might never be replicated.
    case leaving
    case closed
}

extension StoreError {
    /// Converts any error. Adapters translate the errors of their database before throwing.
    package init(_ error: any Error) {
        switch error {
        case let error as StoreError: self = error
        case DirectoryError.inUse(let pid): self = .inUse(pid: pid)
        case DirectoryError.unusable(let reason): self = .unusable(reason)
        default: self = .database(code: 1, message: "\(error)")
        }
    }

    /// The error without its position in a batch.
    package var cause: StoreError {
        if case .inBatch(_, let cause) = self { cause } else { self }
    }

    /// Whether the database itself may recover, so that the store stays open.
    var isTransient: Bool {
        if case .unavailable = self { true } else { self == .diskFull }
    }

    init(_ refusal: WriteRefusal) {
        switch refusal {
        case .unknownNamespace(let name): self = .unknownNamespace(name)
        case .notGranted(let scope): self = .notGranted(scope)
        case .revoked: self = .revoked
        case .preconditionFailed(let current): self = .preconditionFailed(current: current)
        case .exists(let key): self = .exists(key)
        case .idempotencyMismatch: self = .idempotencyMismatch
        case .wrongMerge(let message): self = .wrongMerge(message)
        case .notFields(let message): self = .notFields(message)
        case .missingIdempotencyKey(let key): self = .missingIdempotencyKey(key)
        case .amount(let message): self = .amount(message)
        case .counterFull(let message): self = .counterFull(message)
        case .floor(let shortage): self = .floor(shortage)
        case .fenced(let reason): self = .fenced(reason)
        case .outcomeUnknown(let cause): self = .outcomeUnknown(cause)
        case .lockLost: self = .lockLost
        case .generationEnded: self = .busy
        case .limit(let message): self = .limit(message)
        case .objection(let message): self = .schemaViolation(message)
        case .inBatch(let index, let cause): self = .inBatch(index, StoreError(cause))
        }
    }
}

extension StoreError: CustomStringConvertible {
    package var description: String {
        switch self {
        case .database(let code, let message): "database error \(code): \(message)"
        case .diskFull: "the disk is full"
        case .unavailable(let reason): "the database is unavailable: \(reason)"
        case .newerSchema(let found, let known):
            "the data was written by a newer version (schema \(found)), but this version supports schema \(known): reinstall the newer version, or replace this server (meshctl replace)"
        case .olderSchema(4, let known):
            "the data was written by an earlier release (schema 4) and this version needs schema \(known); nothing was changed (run: meshctl migrate --data DIR --keys KEYS)"
        case .olderSchema(let found, let known):
            "the data was written by an unreleased version (schema \(found)); this program knows schema \(known): move the data directory aside and join with a new ticket"
        case .leaseLost: "another process has taken over the database"
        case .otherNode: "the database belongs to a different server than the key in this directory"
        case .inUse(let pid): DirectoryError.inUse(pid: pid).description
        case .unusable(let reason): reason
        case .unknownNamespace(let name):
            "unknown namespace '\(name)' (run: meshctl namespace list)"
        case .notGranted(let scope):
            "this server may not write to \(scope)"
                + (scope.isBuiltIn ? "; write to a central server instead" : "")
        case .revoked: "this server was revoked and accepts no writes; use another server"
        case .preconditionFailed(let current):
            "the key's current version is \(current ?? "none"), which does not match the condition"
        case .exists(let key): "'\(key)' already exists, and the namespace is write-once"
        case .lockLost: "another writer has taken over, with a higher fencing token"
        case .idempotencyMismatch: "the idempotency key was already used for a different request"
        case .wrongMerge(let message), .notFields(let message), .amount(let message),
            .counterFull(let message), .limit(let message), .schemaViolation(let message):
            message
        case .floor(let shortage): "\(shortage)"
        case .missingIdempotencyKey(let key):
            "an increment of '\(key)' needs an Idempotency-Key, so that a retry counts only once"
        case .repairing(let scope):
            "\(scope) is being repaired and may lack records; use another server or retry later"
        case .inBatch(_, let cause): cause.description
        case .fenced:
            "another attempt of this request was refused for good; a new request needs a new idempotency key"
        case .outcomeUnknown(let cause): cause.description
        case .busy: "too many writes are waiting; try again"
        case .leaving: "this server is leaving the mesh and accepts no writes; use another server"
        case .closed: "the store is closed"
        }
    }
}
