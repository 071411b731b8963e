// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshHTTPServer
internal import Synchronization

/// The response to one subscriber of a live query.
///
/// `LiveBroadcast` normally sends the changes. The stream's own task sends heartbeats, catches up
/// after a slow write, and ends the response. Either must `claim` the stream before it reads the
/// result, so results never go backwards, and a slow client has only one write outstanding.
final class LiveStream: Sendable {
    private struct State {
        /// The result that the client has; nil while the stream is claimed.
        var sent: LiveResult?
        var hasMissedUpdate: Bool = false
        var hasEnded: Bool = false
    }

    let query: LiveQuery
    let writer: ResponseWriter
    private let state: Mutex<State> = Mutex(State())

    init(_ query: LiveQuery, to writer: ResponseWriter) {
        self.query = query
        self.writer = writer
    }

    var hasEnded: Bool { state.withLock { $0.hasEnded } }

    /// Returns the client's result, or nil if the stream is busy. It then catches up by itself.
    func claim() -> LiveResult? {
        state.withLock { state in
            state.hasMissedUpdate = state.sent == nil
            return state.sent.take()
        }
    }

    /// - Parameter isBehind: whether the stream's own task has to take over the update.
    func release(at result: LiveResult, isBehind: Bool = false) {
        let hasMissedUpdate: Bool = state.withLock { state in
            state.sent = result
            return state.hasMissedUpdate
        }
        if hasMissedUpdate || isBehind { query.wake() }
    }

    /// Returns when the client has left or lost its access, or the node stops.
    ///
    /// - Parameter clientTag: identifies the result that a reconnecting client already has.
    func run(clientTag: String?) async throws {
        let broadcast: LiveBroadcast = query.delivery()
        broadcast.add(self)
        defer {
            broadcast.remove(self)
            state.withLock { $0.hasEnded = true }
        }
        let first: LiveResult = query.first
        if clientTag != first.tag { try await writer.write(LiveEvents.fullResult(first)) }
        // The result may have changed before the stream joined the broadcast.
        release(at: first, isBehind: try await query.current()?.tag != first.tag)
        for await _ in query.wakeups {
            guard let sent = claim() else { continue }
            guard try query.isAuthorized() else { return }
            let next: LiveResult? = try await query.current()
            // The token may have ended while the query waited for its index.
            guard try query.isAuthorized() else { return }
            if let next { try await writer.write(LiveEvents.changes(from: sent, to: next)) }
            release(at: next ?? sent)
        }
    }
}
