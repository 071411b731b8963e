// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// Publishes each change feed event to a JetStream stream exactly once. Checkpoints are written to
/// a second stream, the journal. The journal also locks out other instances of this sink.
///
/// A checkpoint holds the feed position and the stream's last sequence number. Suppose that the
/// checkpoint says 100, and the sink crashes after publishing message 105. The feed will repeat
/// five events, so `open` reads the IDs of messages 101 to 105 and `publish` skips those IDs. This
/// works after any delay. JetStream's own deduplication covers only messages still in flight.
actor NATSSink: CheckpointingSink {
    /// The most IDs that `publishedAhead` holds. This is several times the largest batch.
    private static let idCountMax = 5000
    private static let idleCheckInterval = Duration.seconds(5)

    private let executor = BlockingExecutor("nats-sink")
    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    private let settings: NATSSettings
    private let subject: Route
    private let sinkName: String
    private let encoder: CloudEventEncoder
    private var stream: NATSStream?
    private var streamCreatedAt: Int64 = 0
    private var checkedAt = ContinuousClock.now
    private var ordering = StreamOrdering()
    private var progress = FeedProgress()
    private var journal: NATSJournal?
    private var lastStreamSequence: UInt64 = 0
    /// The ids of the events already published beyond the saved feed position, oldest first.
    private var publishedAhead: [String] = []
    /// Whether the journal already has the current `publishedAhead`, so a checkpoint can omit it.
    private var isIDListSaved = false
    /// The IDs confirmed since the last commit. The first `saved` IDs are already in the journal.
    private var uncommitted: (ids: [String], saved: Int) = ([], 0)

    init(_ settings: NATSSettings, subject: Route, sinkName: String, encoder: CloudEventEncoder) {
        self.settings = settings
        self.subject = subject
        self.sinkName = sinkName
        self.encoder = encoder
    }

    var window: SendWindow { ordering.window }

    /// How to create the stream. The subject is nil if the template has no fixed first level.
    private var spec: NATSStream.Spec {
        let prefix = subject.template.prefix
        let pattern =
            subject.template.constant ?? prefix.lastIndex(of: ".").map { prefix[...$0] + ">" }
        return .init(subject: pattern, bytesMax: settings.bytesMax)
    }

    private func connect() throws -> NATSStream {
        NATSStream(connection: try NATSConnection(settings), name: settings.stream)
    }

    /// Tests the permissions that the sink needs. A `probe` changes nothing at the broker.
    func check() throws {
        let events = try connect()
        let journal = NATSJournal.stream(beside: events, sinkName: sinkName)
        try events.probe("STREAM.INFO", "STREAM.MSG.GET")
        let replicas = try events.state()?.replicas ?? 1
        try NATSAccount.checkCreation(of: [
            (events, spec), (journal, NATSJournal.spec(of: journal, replicas: replicas)),
        ])
        try journal.probe("STREAM.MSG.GET", "STREAM.PURGE")
        try journal.connection.probe(NATSJournal.subject(of: journal))
    }

    func open() throws {
        let stream = try connect()
        let journal = try NATSJournal(
            NATSJournal.stream(beside: stream, sinkName: sinkName),
            replicas: stream.ensure(spec).replicas)
        // Another instance may have published until the lock was taken, so read the state again.
        let state = try stream.requireState()
        let (progress, savedSequence, savedIDs) = try journal.load(for: state)
        var unsavedIDs: [String] = []
        let start = max((savedSequence ?? state.last) &+ 1, state.first)
        for sequence in stride(from: start, through: state.last, by: 1).prefix(Self.idCountMax) {
            let message = try stream.entry(sequence)?.message
            if message?.contentType == CloudEventEncoder.contentType, let id = message?.id {
                unsavedIDs.append(StreamOrdering.deliveryID(of: id))
            }
        }
        (self.stream, self.journal, self.progress) = (stream, journal, progress)
        (lastStreamSequence, streamCreatedAt, uncommitted) = (state.last, state.created, ([], 0))
        publishedAhead = (savedIDs + unsavedIDs).suffix(Self.idCountMax)
        ordering.update(state)
        try saveCheckpoint()
    }

    func releaseLocks() {}

    func loadProgress() -> FeedProgress { progress }
    func close() { (journal, stream) = (nil, nil) }

    func keepAlive() throws {
        try stream.requireOpen().connection.requireConnected()
        // A stream with work-queue retention deletes messages once they are consumed. After a
        // crash, `open` could not read the IDs of deleted messages, so save the IDs in the journal.
        if uncommitted.ids.count > uncommitted.saved { try saveCheckpoint() }
        guard .now > checkedAt + Self.idleCheckInterval else { return }
        try journal?.requireLock()
        try requireSameStream()
    }

    private func requireSameStream() throws {
        let state = try stream.requireOpen().requireState()
        guard state.created == streamCreatedAt, state.last >= lastStreamSequence else {
            throw streamReplacedError
        }
        ordering.update(state)
        checkedAt = .now
    }

    private var streamReplacedError: BridgeError {
        BridgeError("NATS: the stream \(settings.stream) was replaced or has lost messages")
    }

    func send(_ deliveries: [Delivery], report: inout SendReport) throws {
        let (stream, window) = (try stream.requireOpen(), ordering.window)
        if uncommitted.ids.isEmpty { try requireSameStream() }
        // The caller chose `deliveries` to fit `window`. If `requireSameStream` has found a new
        // size limit on the stream, `window` is out of date. Then publish one event at a time.
        let countMax = ordering.window == window ? ordering.countMax : 1
        // An erasure event requires deleting a record's earlier messages from the stream. Collect
        // consecutive erasures, and leave their outcomes unset until `erase` has done the deletion.
        var erasures: [Int: PublishedErasure] = [:]
        for run in deliveries.runsBetweenErasures(countMax: countMax) {
            let first = run[run.startIndex]
            if first.event.type != .erasure {
                try erase(exchange(&erasures, with: [:]), report: &report)
            }
            try journal?.requireLock()
            try publish(run, to: stream, report: &report)
            guard report.outcomes[run.indices].allSatisfy({ $0 == .confirmed }) else { break }
            if let erasure = PublishedErasure(first, encoder: encoder) {
                (erasures[run.startIndex], report.outcomes[run.startIndex]) = (erasure, nil)
            }
        }
        try erase(erasures, report: &report)
    }

    /// Deletes the erased messages. The keys of `erasures` are indexes into `report.outcomes`.
    private func erase(_ erasures: [Int: PublishedErasure], report: inout SendReport) throws {
        let groups = Dictionary(grouping: erasures) {
            [$0.value.event.scope, subject.filter(for: $0.value.event)]
        }
        guard !groups.isEmpty else { return }
        // Use a new connection, because libnats remembers a denial after the permission is granted.
        let stream = try connect()
        for group in groups.values {
            let eraser = NATSEraser(stream: stream, route: subject, erasures: group.map(\.value))
            let outcome = try eraser.run()
            for (index, _) in group { report.outcomes[index] = outcome }
        }
    }

    private func publish(
        _ run: ArraySlice<Delivery>, to stream: NATSStream, report: inout SendReport
    ) throws {
        var unsent = run.indices.map { (index: $0, id: run[$0].id) }
        if !publishedAhead.isEmpty {
            let stored = Set(publishedAhead).intersection(unsent.map(\.id))
            for (index, id) in unsent where stored.contains(id) {
                report.outcomes[index] = .confirmed
            }
            unsent.removeAll { stored.contains($0.id) }
            publishedAhead.removeAll(where: stored.contains)
            uncommitted.ids += stored
            isIDListSaved = isIDListSaved && stored.isEmpty
        }
        let responses = try stream.connection.publish(
            unsent.indices.lazy.map { [subject, encoder, settings, ordering, unsent] position in
                let (index, id) = unsent[position]
                // With `isChained`, NATS stores a message only directly after its predecessor.
                let condition =
                    ordering.isChained && position > 0
                    ? ("Nats-Expected-Last-Msg-Id", unsent[position - 1].id)
                    : ("Nats-Expected-Stream", settings.stream)
                return NATSConnection.Publication(
                    subject: subject.destination(of: run[index].event),
                    headers: [
                        ("Nats-Msg-Id", ordering.messageID(for: id)), condition,
                        ("Content-Type", CloudEventEncoder.contentType),
                    ], body: encoder.encode(run[index]))
            })
        var previous: StreamResponse?
        for ((index, id), response) in zip(unsent, responses) {
            if case .stored(let sequence) = response {
                guard sequence > lastStreamSequence else { throw streamReplacedError }
                lastStreamSequence = sequence
            }
            let outcome = try ordering.outcome(of: response, after: previous, id: id)
            if case .confirmed = outcome { uncommitted.ids.append(id) }
            (report.outcomes[index], previous) = (outcome, response)
        }
    }

    func commit(_ update: FeedProgressUpdate, of progress: FeedProgress) throws {
        (self.progress, uncommitted) = (progress, ([], 0))
        ordering.endBatch()
        try saveCheckpoint(update)
    }

    private func saveCheckpoint(_ update: FeedProgressUpdate? = nil) throws {
        let ids = uncommitted.ids
        let omitsIDList = try isIDListSaved && ids.isEmpty && !journal.requireOpen().needsSnapshot
        let checkpoint = Checkpoint(
            sequence: lastStreamSequence, ahead: omitsIDList ? nil : publishedAhead + ids)
        try journal?.append(update, of: progress, base: checkpoint)
        (isIDListSaved, uncommitted.saved) = (ids.isEmpty, ids.count)
    }
}
