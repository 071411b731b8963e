// SPDX-License-Identifier: Apache-2.0

import CNATS
import MeshBridgeCore
import MeshClient

/// A sink's progress journal, in a small stream beside the stream of its events.
struct NATSJournal {
    private let connection: NATSConnection
    private let stream: String
    private let subject: String
    private let first: UInt64
    private var last: UInt64
    private var writer = JournalWriter(minimumBytes: 64 << 10)
    /// Where the last snapshot begins.
    private var snapshotStart: UInt64?

    init(_ connection: NATSConnection, eventStream: String, owner: String, replicas: Int64) throws {
        self.connection = connection
        stream = "meshbridge-progress-" + Fingerprint.of([eventStream, owner]).prefix(16)
        subject = "_meshbridge." + stream
        let state = try connection.ensureStream(stream, subject: subject, replicas: replicas)
        (first, last) = (max(1, state.first), state.last)
    }

    /// The latest checkpoint that the event stream covers. An older one applies if that stream has
    /// lost its end, in a power cut or by a restore.
    func load(eventsEnd: UInt64) throws -> (FeedProgress, sequence: UInt64?, ahead: [String]) {
        var (progress, sequence, ahead) = (FeedProgress(), UInt64?.none, [String]())
        var (reader, isChained) = (JournalReader(), false)
        for position in stride(from: first, through: last, by: 1) {
            guard let part = try connection.message(position, of: stream)?.body else {
                isChained = false
                continue
            }
            guard let checkpoint = try reader.add(part) else { continue }
            isChained =
                (isChained || checkpoint.snapshot != nil) && checkpoint.sequence ?? 0 <= eventsEnd
            guard isChained else { continue }
            checkpoint.apply(to: &progress)
            (sequence, ahead) = (checkpoint.sequence, checkpoint.ahead ?? ahead)
        }
        return (progress, sequence, ahead)
    }

    var needsSnapshot: Bool { writer.needsSnapshot }

    mutating func append(_ update: FeedProgressUpdate?, of progress: FeedProgress, base: Checkpoint)
        throws
    {
        let (isSnapshot, start) = (writer.needsSnapshot, last + 1)
        for part in try writer.parts(for: update, of: progress, base: base) {
            let headers = [("Nats-Expected-Last-Sequence", "\(last)")]
            switch try connection.publish([.init(subject: subject, headers: headers, body: part)])[
                0]
            {
            case .stored(let sequence): last = sequence
            case .failed(JSStreamWrongLastSequenceErr.rawValue, _):
                throw BridgeError("NATS: another bridge is running this sink")
            case .failed(_, let reason): throw BridgeError(reason)
            }
        }
        guard isSnapshot else { return }
        // The previous journal stays, so that there is something to rewind to.
        try connection.purge(stream, before: snapshotStart ?? start)
        snapshotStart = start
    }
}
