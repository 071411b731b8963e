// SPDX-License-Identifier: Apache-2.0

internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Decides how to respond to a write that this server's store has refused.
///
/// A client may have sent the same request to another server, which could still apply it. The
/// refusal of a retry therefore needs a fence, a server's durable promise never to apply the
/// request. `Documentation/Applications/Selling.md` states the guarantee.
enum RefusalDecision {
    case respond(StoreError)
    /// The refusal is final once every server of the site has stored this fence.
    case fence(RequestFence)

    /// - Parameter hasWaitingAttempt: whether another attempt of the request is waiting for peers
    ///   to transfer rights, which allow this server to subtract from a bounded counter.
    init(_ error: StoreError, of request: WriteRequest, hasWaitingAttempt: Bool) {
        let reason: RequestFence.Reason
        var needsFence: Bool = request.isRetry
        switch error.cause {
        // The counter is high enough, so a server with more rights could still apply the decrement.
        case .refused(.floor(let shortage)) where !shortage.isValueTooLow:
            self = .respond(.refused(.outcomeUnknown(.rightsElsewhere(shortage))))
            return
        case .refused(.floor): reason = .floor
        case .refused(.preconditionFailed), .refused(.notOwner), .refused(.expired):
            reason = .precondition
        case .refused(.exists): reason = .exists
        // This server has a fence already, but another may have failed to store it, so ask again.
        case .refused(.fenced(let stored)): (reason, needsFence) = (stored, true)
        default:
            self = .respond(error)
            return
        }
        if needsFence, let fence = request.fence(for: reason) {
            self = .fence(fence)
        } else {
            self = .respond(hasWaitingAttempt ? .refused(.outcomeUnknown(.attemptWaiting)) : error)
        }
    }
}
