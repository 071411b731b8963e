// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import Synchronization

/// A write that may have taken effect, or may still. It is not a refusal.
public struct OutcomeUnknown: Error, Sendable {
    /// Pass this to `SiteClient.write(repeating:within:_:)` with the same write.
    public let idempotencyKey: String
    /// The failure of the last attempt.
    public let cause: any Error
}

/// Tracks at which servers the attempts of one write may have taken effect.
final class WriteAttempts: Sendable {
    private struct State {
        var key: String
        /// The number of attempts without a definite response, by server.
        var unanswered: [Endpoint: Int] = [:]
        /// Whether a server has responded `outcome_unknown`.
        var isUndecided: Bool = false
    }

    private let state: Mutex<State>
    private let isRepeated: Bool

    /// - Parameter earlier: the servers that an earlier call may have sent the write to.
    init(key: String, earlier: [Endpoint] = []) {
        var initial: State = State(key: key)
        for server in earlier { initial.unanswered[server] = 1 }
        state = Mutex(initial)
        isRepeated = !earlier.isEmpty
    }

    var key: String { state.withLock { $0.key } }
    var mayHaveLanded: Bool { state.withLock { !$0.unanswered.isEmpty } }
    var isUndecided: Bool { state.withLock { $0.isUndecided } }

    /// Whether an attempt at this server needs the header `Mesh-Retry`.
    func isRetry(at server: Endpoint) -> Bool {
        isRepeated || state.withLock { state in state.unanswered.keys.contains { $0 != server } }
    }

    func recordSending(key: String, to server: Endpoint) {
        state.withLock { state in
            state.key = key
            state.unanswered[server, default: 0] += 1
        }
    }

    func record(_ problem: Problem, from server: Endpoint) {
        let code: ErrorCode? = ErrorCode(rawValue: problem.code)
        let hadNoEffect: Bool = code.map { $0.entry.remains == .nothing } ?? (problem.status < 500)
        guard hadNoEffect || code == .outcomeUnknown else { return }
        // A server evaluates conditions only if it has not applied an earlier attempt.
        let coversEarlier: Bool = problem.status == 409 || problem.status == 412
        state.withLock { state in
            let left: Int = coversEarlier ? 0 : state.unanswered[server, default: 1] - 1
            state.unanswered[server] = left > 0 ? left : nil
            if code == .outcomeUnknown { state.isUndecided = true }
        }
    }
}

extension Problem {
    /// Whether the refusal also holds for attempts at other servers. A failed condition, an unknown
    /// token or a schema depends on what one server has received.
    var holdsAtEveryServer: Bool {
        [400, 413, 414, 415].contains(status)
            || [ErrorCode.floor, .wrongMerge, .idempotencyMismatch].contains { $0.rawValue == code }
    }
}
