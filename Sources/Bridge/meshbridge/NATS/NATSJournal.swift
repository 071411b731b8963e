// SPDX-License-Identifier: Apache-2.0

import CNATS
import MeshBridgeCore
import MeshClient

/// Stores a sink's change feed position in a small stream, separate from the stream of its events.
///
/// The journal is also the sink's lock. Every append is conditional on the last sequence number,
/// and names a subject on which its writer responds to pings while it is connected.
struct NATSJournal {
    /// A lock holder that does not respond to a ping within this time loses the lock.
    private static let takeoverMs: Int64 = 3000
    /// How long the lock is trusted without checking it. This is well below `takeoverMs`.
    private static let leaseDuration = Duration.milliseconds(1500)
    private static let holderHeader = "meshbridge-holder"
    private static let takenOver = BridgeError("NATS: another bridge is running this sink")

    private let stream: NATSStream
    private let pingSubject: String
    private var lockVerifiedAt = ContinuousClock.now
    private let firstEntry: UInt64
    private var lastEntry: UInt64
    private var writer = JournalWriter(minimumBytes: 64 << 10)
    private var snapshotStart: UInt64?

    /// - Throws: `Standby` while the writer of the last entry is alive.
    init(_ stream: NATSStream, replicas: Int64) throws {
        self.stream = stream
        let state = try stream.ensure(Self.spec(of: stream, replicas: replicas))
        (firstEntry, lastEntry) = (max(1, state.first), state.last)
        if let other = try stream.entry(lastEntry)?.message.headers[Self.holderHeader],
            try stream.connection.ping(other, timeoutMs: Self.takeoverMs)
        {
            throw Standby()
        }
        pingSubject = try stream.connection.servePings()
    }

    static func stream(beside events: NATSStream, sinkName: String) -> NATSStream {
        let name = "meshbridge-progress-" + Fingerprint.of([events.name, sinkName]).prefix(16)
        return NATSStream(connection: events.connection, name: name)
    }

    static func subject(of stream: NATSStream) -> String { "_meshbridge.\(stream.name)" }

    static func spec(of stream: NATSStream, replicas: Int64) -> NATSStream.Spec {
        .init(subject: subject(of: stream), replicas: replicas, fallbackBytesMax: 32 << 20)
    }

    /// Throws if another bridge has taken the lock, which it can only if this one was unresponsive.
    mutating func requireLock() throws {
        let now = ContinuousClock.now
        guard lockVerifiedAt.duration(to: now) > Self.leaseDuration else { return }
        guard try stream.requireState().last == lastEntry else { throw Self.takenOver }
        lockVerifiedAt = now
    }

    /// Returns the latest checkpoint whose events are all in the event stream. Later checkpoints
    /// are skipped if that stream has lost its tail, in a power failure or by a restore. `ahead`
    /// has the ids of the events that were already published beyond the checkpoint, and `sequence`
    /// is where the event stream ended at the checkpoint. A recreated event stream has no progress.
    func load(for events: StreamState) throws -> (FeedProgress, sequence: UInt64?, ahead: [String])
    {
        var latest: (sequence: UInt64, time: Int64)?
        var (progress, sequence, ahead) = (FeedProgress(), UInt64?.none, [String]())
        // An update is usable only if it follows a snapshot without a gap (`isChained`).
        var (reader, isChained) = (JournalReader(), false)
        for position in stride(from: firstEntry, through: lastEntry, by: 1) {
            guard let (message, time) = try stream.entry(position), let part = message.body else {
                isChained = false
                continue
            }
            guard let checkpoint = try reader.add(part) else { continue }
            latest = (checkpoint.sequence ?? 0, time)
            let hasAllEvents = (checkpoint.sequence ?? 0) <= events.last
            isChained = (isChained || checkpoint.snapshot != nil) && hasAllEvents
            guard isChained else { continue }
            checkpoint.apply(to: &progress)
            (sequence, ahead) = (checkpoint.sequence, checkpoint.ahead ?? ahead)
        }
        if let latest, events.replacesStream(at: latest.sequence, time: latest.time) {
            return (FeedProgress(), 0, [])
        }
        return (progress, sequence, ahead)
    }

    var needsSnapshot: Bool { writer.needsSnapshot }

    mutating func append(_ update: FeedProgressUpdate?, of progress: FeedProgress, base: Checkpoint)
        throws
    {
        let (isSnapshot, start) = (writer.needsSnapshot, lastEntry + 1)
        for part in try writer.parts(for: update, of: progress, base: base) {
            let now = ContinuousClock.now
            let condition = ("Nats-Expected-Last-Sequence", "\(lastEntry)")
            let entry = NATSConnection.Publication(
                subject: Self.subject(of: stream),
                headers: [condition, (Self.holderHeader, pingSubject)], body: part)
            switch try stream.connection.publish([entry])[0] {
            case .stored(let sequence), .duplicate(let sequence):
                (lastEntry, lockVerifiedAt) = (sequence, now)
            case .failed(JSStreamWrongLastSequenceErr.rawValue, _): throw Self.takenOver
            case .failed(_, let reason): throw BridgeError("\(reason) in \(stream.name)")
            }
        }
        guard isSnapshot else { return }
        // Keep the previous snapshot and its updates, in case `load` has to rewind to them.
        try stream.purge(before: snapshotStart ?? start)
        snapshotStart = start
    }
}
