// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import NIOCore
internal import Synchronization

/// Tells a slow server from a dead one. All requests of a client to that server share it.
final class Liveness: Sendable {
    private struct State {
        var lastHeard: NIODeadline = .distantPast
        var lastProbe: NIODeadline = .distantPast
    }

    private let state: Mutex<State> = Mutex(State())
    private let endpoint: Endpoint
    private let pool: ConnectionPool

    init(of endpoint: Endpoint, pool: ConnectionPool) {
        self.endpoint = endpoint
        self.pool = pool
    }

    /// When a part of any response last arrived.
    var lastHeard: NIODeadline { state.withLock { $0.lastHeard } }

    func hear() { state.withLock { $0.lastHeard = .now() } }

    /// Prompts the server to respond, unless another request has just done so.
    func probe(timeout: TimeAmount) {
        let isDue: Bool = state.withLock { state in
            let pause: TimeAmount = .nanoseconds(timeout.nanoseconds / 8)
            guard state.lastProbe + pause <= .now() else { return false }
            state.lastProbe = .now()
            return true
        }
        guard isDue else { return }
        let connection = HTTPConnection(endpoint: endpoint, timeout: Duration(timeout), pool: pool)
        Task {
            do { _ = try await connection.perform(APICall(path: "/livez")) } catch {
                // Even a refusal is a sign of life. The waiting requests report any other failure.
                guard let problem = error as? Problem, problem.status < 500 else { return }
            }
            hear()
        }
    }
}

/// Lets a request outlast its timeout while its server shows signs of life.
struct Grace: Sendable {
    let liveness: Liveness
    /// How long the request may stall even so before its response begins, as when a disk hangs.
    var headLimit: Duration
    /// How long the response may stall, as when its packets are lost.
    let bodyLimit: Duration
}

/// Decides when a request that makes no progress probes its server, and when it gives up.
struct SilenceRule {
    enum Verdict: Equatable {
        case wait, probe, giveUp
    }

    /// How long the whole server may be silent.
    let timeout: Duration
    /// How long the request may be silent, if that is longer.
    let limit: Duration

    /// - Returns: what to do now, and when to check again.
    func verdict(requestSilence: Duration, serverSilence: Duration) -> (Verdict, next: Duration) {
        let silence: Duration = min(requestSilence, serverSilence)
        let remaining: Duration = min(timeout - silence, max(timeout, limit) - requestSilence)
        if remaining <= .zero { return (.giveUp, .zero) }
        // The probe runs within the timeout, so that it does not delay a failover.
        let untilProbe: Duration = timeout / 2 - silence
        let next: Duration = min(remaining, timeout / 4)
        return untilProbe > .zero ? (.wait, min(next, untilProbe)) : (.probe, next)
    }
}
