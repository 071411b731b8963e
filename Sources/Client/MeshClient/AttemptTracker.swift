// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import Synchronization

/// Remembers whether an attempt of a write may still take effect, and marks the following ones.
final class AttemptTracker: Sendable {
    private let isInDoubt = Atomic<Bool>(false)

    /// Adds `Mesh-Retry` if an earlier attempt is in doubt.
    func marking(_ call: Call) -> Call {
        guard isInDoubt.load(ordering: .relaxed), call.method != "GET", call.mayBeRepeated,
            !call.headers.contains(where: { $0.name == "Mesh-Retry" })
        else { return call }
        var call: Call = call
        call.headers.append(("Mesh-Retry", "true"))
        return call
    }

    /// Awaits the response to a call that has been sent, and notes if it is not a definite one.
    func observe(_ call: Call, response: () async throws -> Answer) async throws -> Answer {
        var isDefinite: Bool = false
        defer { if !isDefinite, call.method != "GET" { isInDoubt.store(true, ordering: .relaxed) } }
        let answer: Answer = try await response()
        isDefinite = answer.status < 500 || Self.changedNothing(answer.problem)
        return answer
    }

    private static func changedNothing(_ problem: Problem) -> Bool {
        guard let code = ErrorCode(rawValue: problem.code) else { return false }
        return code == .outcomeUnknown || code.entry.remains == .nothing
    }
}
