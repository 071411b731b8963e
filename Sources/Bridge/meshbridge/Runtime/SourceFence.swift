// SPDX-License-Identifier: Apache-2.0

import MeshClient
import Synchronization

/// Holds a source's fencing token, by which the servers refuse its writes once a standby has taken
/// over. Checking the lock is not enough, because the process can be frozen after any check.
final class SourceFence: Sendable {
    private let mesh: MeshSession
    private let monitor: Monitor
    private let key: String
    private let state: Mutex<(token: String?, refusal: Problem?)> = Mutex((nil, nil))

    init(mesh: MeshSession, monitor: Monitor) {
        self.mesh = mesh
        self.monitor = monitor
        key = monitor.keys.fence
    }

    /// Nil if the source has no lock, or may not store the number.
    var token: String? { state.withLock { $0.token } }

    /// Supersedes the tokens of the lock's earlier holders. The source must not have received yet.
    func claim(for source: any Source) async throws {
        state.withLock { $0 = (nil, nil) }
        guard await source.holdsLock else { return }
        do { try await raiseNumber() } catch let problem as Problem
            where problem.code == ErrorCode.forbidden.rawValue
        {
            // The access token may allow only the prefixes that an earlier release used.
            monitor.logOnce("running without a fencing token: \(describe(problem))", about: key)
        }
    }

    private func raiseNumber() async throws {
        let body: [UInt8] = try await mesh.value(key)?.body ?? []
        let previous = UInt64(String(decoding: body, as: UTF8.self)) ?? 0
        // The clock keeps the numbers rising if this server lacks the latest one.
        let number: UInt64 = max(previous &+ 1, WallClock.milliseconds)
        try await mesh.write([.put(key, String(number).utf8, type: "text/plain")])
        state.withLock { $0.token = "\(mesh.namespace)/\(key)=\(number)" }
    }

    /// Remembers an error that says that the token is superseded.
    func observe(_ error: any Error) {
        guard let problem = error as? Problem, problem.code == ErrorCode.lockLost.rawValue else {
            return
        }
        state.withLock { $0.refusal = problem }
    }

    func requireCurrent() throws {
        if let refusal = state.withLock({ $0.refusal }) { throw refusal }
    }
}
