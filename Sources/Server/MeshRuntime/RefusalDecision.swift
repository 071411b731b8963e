// SPDX-License-Identifier: Apache-2.0

internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// What a client may be told about a write that this server's store has refused.
///
/// `Documentation/Applications/Selling.md` states the guarantee.
enum RefusalDecision {
    case respond(StoreError)
    /// The refusal is final once every server of the site has stored this fence.
    case fence(RequestFence)

    /// - Parameter hasWaitingAttempt: whether another attempt of the request waits for rights here.
    init(_ error: StoreError, of request: WriteRequest, hasWaitingAttempt: Bool) {
        let reason: RequestFence.Reason
        var needsFence: Bool = request.isRetry
        switch error.cause {
        case .floor(let shortage) where !shortage.isSoldOut:
            self = .respond(.outcomeUnknown(.rightsElsewhere(shortage)))
            return
        case .floor: reason = .floor
        case .preconditionFailed: reason = .precondition
        case .exists: reason = .exists
        // The round that left this fence may have failed at another server.
        case .fenced(let stored): (reason, needsFence) = (stored, true)
        default:
            self = .respond(error)
            return
        }
        if needsFence, let fence = request.fence(for: reason) {
            self = .fence(fence)
        } else {
            self = .respond(hasWaitingAttempt ? .outcomeUnknown(.attemptWaiting) : error)
        }
    }
}
