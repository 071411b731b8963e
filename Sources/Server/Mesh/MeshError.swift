// SPDX-License-Identifier: Apache-2.0

public import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Why an operation of a node failed.
public struct MeshError: Error, CustomStringConvertible {
    /// The kind of failure. The HTTP API reports the same codes, and `code.entry.again` says
    /// whether a retry can succeed.
    public let code: ErrorCode
    /// What failed and why, for people. The wording may change between releases.
    public let description: String
    /// The index, from 0, of the write of a batch that caused the failure.
    public internal(set) var write: Int?
    /// The key of that write.
    public internal(set) var key: String?

    package init(_ code: ErrorCode, _ description: String) {
        self.code = code
        self.description = description
    }

    init(refusal: WriteRefusal) { self.init(refusal.code, refusal.description) }

    /// Classifies an error of a service or of the store.
    package init(_ error: any Error) {
        switch error {
        case let error as MeshError: self = error
        case let error as StoreError: self.init(error.code, error.description)
        case _ where StoreError(error) == .diskFull: self.init(StoreError.diskFull)
        case let problem as Problem:
            self.init(ErrorCode(rawValue: problem.code) ?? .internalError, problem.detail)
        case let error as KeyError: self.init(.badKey, "\(error)")
        case let failure as StrictJSON.Failure:
            self.init(.badJSON, "byte \(failure.offset): \(failure.reason)")
        default: self.init(.internalError, "\(error)")
        }
    }
}

extension WriteRefusal {
    fileprivate var code: ErrorCode {
        switch self {
        case .unknownNamespace: .unknownNamespace
        case .notGranted: .notGranted
        case .revoked: .revoked
        case .preconditionFailed, .notOwner, .expired, .fenced(.precondition): .preconditionFailed
        case .exists, .fenced(.exists): .exists
        case .idempotencyMismatch: .idempotencyMismatch
        case .wrongMerge: .wrongMerge
        case .notFields: .badFields
        case .missingIdempotencyKey: .idempotencyKeyNeeded
        case .amount: .badAmount
        case .counterFull: .counterFull
        case .floor, .fenced(.floor): .floor
        case .outcomeUnknown: .outcomeUnknown
        case .generationEnded: .busy
        case .lockLost: .lockLost
        case .unpaid: .rateLimited
        case .limit: .limit
        case .objection: .schemaViolated
        case .inBatch(_, let cause): cause.code
        }
    }
}

extension StoreError {
    fileprivate var code: ErrorCode {
        switch self {
        case .refused(let refusal): refusal.code
        case .diskFull: .diskFull
        case .limit: .limit
        case .repairing: .damaged
        case .notFilled: .notFilled
        case .busy: .busy
        case .leaving: .leaving
        case .closed, .database, .unavailable, .newerSchema, .olderSchema, .otherNode, .leaseLost,
            .inUse, .unusable:
            .storage
        }
    }
}
