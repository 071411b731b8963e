// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// A connection to a broker, database or web server. Its methods are called one at a time.
///
/// A `SinkRunner` or `SourceRunner` drives it, and after any error closes it and opens it again.
protocol Connector: Sendable {
    /// Tries the first steps of `open`, without leaving a change or disturbing a running bridge.
    func check() async throws
    /// Connects, and creates what is missing at the target.
    func open() async throws
    /// Called every second while idle or waiting, to serve heartbeats and to notice a lost
    /// connection. A source keeps the messages that it has not acknowledged.
    func keepAlive() async throws
    func close() async
}

protocol Sink: Connector {
    /// The runner reads this before each `send`.
    var window: SendWindow { get async }
    /// A probable mistake in the settings. The runner reads this after `open` and each `send`.
    var warning: String? { get async }
    /// Sends each delivery at most once, in order, and records every response as it arrives.
    func send(_ deliveries: [Delivery], report: inout SendReport) async throws
}

extension Sink {
    var warning: String? { nil }
}

/// A sink that stores its feed position at the target, so that restoring the target rewinds it.
protocol CheckpointingSink: Sink {
    /// Called once after `open`.
    func loadProgress() async throws -> FeedProgress
    /// Completes the preceding calls of `send`, if any. `progress` includes `update`.
    func commit(_ update: FeedProgressUpdate, of progress: FeedProgress) async throws
    /// Called before each wait within a batch. Confirmed deliveries must stay in effect.
    func releaseLocks() async throws
}

protocol Source: Connector {
    /// Whether `open` has taken a lock that keeps other bridges on standby.
    var holdsLock: Bool { get async }
    /// Waits up to a second for messages.
    func receive() async throws -> Received
    /// Tells the broker that the messages of the last `receive` are stored.
    func acknowledge() async throws
}

extension Source {
    var holdsLock: Bool { self is any RowSource }
}

/// A source of table rows. It stores its own position, so its writes need no individual
/// idempotency keys and can be batched.
protocol RowSource: Source {
    /// Makes the source read its table again. The runner repeats this until a snapshot begins.
    func requestSnapshot() async
}

struct Received: Sendable {
    /// A source stops adding messages at either limit.
    static let countMax = 64
    private static let bytesMax = 4 << 20

    var messages: [Message] = []
    /// The broker's backlog after these messages, if it reports one.
    var waiting: UInt64 = 0
    /// Why earlier messages may be lost for good, such as a session that the broker has forgotten.
    var gap: String?
    /// Whether every row of the table follows, which makes its dead letters obsolete.
    var beginsSnapshot: Bool = false
    /// The shards whose records the snapshot that begins here could not list.
    var missingShards: [MissingRange] = []
    /// Nil if the source has only prepared its next step.
    var activity: Recovery.Evidence? = .idle

    /// What this result proves, once its messages are stored and acknowledged.
    var evidence: Recovery.Evidence? {
        activity == .idle && !messages.isEmpty ? .advanced : activity
    }

    var isFull: Bool {
        messages.count >= Self.countMax || messages.reduce(0) { $0 + $1.byteCount } >= Self.bytesMax
    }
}

/// Thrown by `open` while another bridge holds the target's lock.
struct Standby: Error {}

/// Thrown once by a sink whose target has lost confirmed events. The runner reports the gap
/// durably before it opens the sink again.
struct DataGap: Error, CustomStringConvertible {
    let description: String

    init(_ message: String) { description = message }
}

extension Optional {
    /// A connector's connection, which exists between `open` and `close`.
    func requireOpen() throws(BridgeError) -> Wrapped {
        guard let self else { throw BridgeError("the connection is closed") }
        return self
    }
}
