// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshEngine
internal import Synchronization

/// Tracks this server's permanent departure from the mesh, and allows one attempt at a time.
final class DepartureState: Sendable {
    private enum Phase {
        case member
        /// The continuation is that of a request that waits for the engine's decision.
        case leaving(CheckedContinuation<HandOver, Never>?)
        case left
    }

    private let phase = Mutex(Phase.member)

    var isStaying: Bool { phase.withLock { if case .member = $0 { true } else { false } } }

    func begin() throws(MeshError) {
        try phase.withLock { phase throws(MeshError) in
            switch phase {
            case .member: phase = .leaving(nil)
            case .leaving:
                throw MeshError(
                    .notHandedOver,
                    "this server is already leaving; wait for that request to finish")
            case .left: throw MeshError(.notHandedOver, "this server has left the mesh")
            }
        }
    }

    /// - Parameter request: asks the engine, and returns false if it has stopped.
    func decision(after request: () -> Bool) async -> HandOver {
        await withCheckedContinuation { continuation in
            phase.withLock { $0 = .leaving(continuation) }
            if !request() { resume(with: .refused) }
        }
    }

    func resume(with decision: HandOver) {
        let waiting: CheckedContinuation<HandOver, Never>? = phase.withLock { phase in
            guard case .leaving(let continuation) = phase else { return nil }
            phase = .leaving(nil)
            return continuation
        }
        waiting?.resume(returning: decision)
    }

    func end(hasLeft: Bool) { phase.withLock { $0 = hasLeft ? .left : .member } }
}
