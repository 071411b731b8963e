// SPDX-License-Identifier: Apache-2.0

import CNATS
import MeshBridgeCore
import MeshClient

/// Publishes to a JetStream stream, once per event.
///
/// Each checkpoint notes where the stream ended. After an interruption, the messages beyond that
/// point are the events that the feed will repeat, and they are skipped. That works after any
/// delay, unlike the server's own deduplication, which covers only messages still in flight.
actor NATSSink: CheckpointingSink {
    /// Several times the largest batch.
    private static let aheadMax = 5000

    private let executor = BlockingExecutor("nats-sink")
    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    private let settings: NATSSettings
    private let subject: Route
    private let owner: String
    private let encoder: CloudEventEncoder
    private var connection: NATSConnection?
    private var journal: NATSJournal?
    private var sequence: UInt64 = 0
    /// The ids that the stream holds beyond the progress, oldest first.
    private var ahead: [String] = []
    private var isAheadSaved = false

    init(_ settings: NATSSettings, subject: Route, owner: String, encoder: CloudEventEncoder) {
        self.settings = settings
        self.subject = subject
        self.owner = owner
        self.encoder = encoder
    }

    func check() throws { _ = try NATSConnection(settings).stream(settings.stream) }
    func open() throws { connection = try NATSConnection(settings) }
    func keepAlive() throws { try connection.orClosed().requireConnected() }
    func close() { (journal, connection) = (nil, nil) }

    /// A pattern for all subjects of the template; nil if it would match every subject.
    private var streamSubject: String? {
        let prefix = subject.template.prefix
        return subject.template.constant ?? prefix.lastIndex(of: ".").map { prefix[...$0] + ">" }
    }

    func loadProgress() throws -> FeedProgress {
        let connection = try connection.orClosed()
        let stream = try connection.ensureStream(settings.stream, subject: streamSubject)
        let journal = try NATSJournal(
            connection, eventStream: settings.stream, owner: owner, replicas: stream.replicas)
        let (progress, covered, known) = try journal.load(eventsEnd: stream.last)
        var found: [String] = []
        let start = max((covered ?? stream.last) &+ 1, stream.first)
        for position in stride(from: start, through: stream.last, by: 1).prefix(Self.aheadMax) {
            let message = try connection.message(position, of: settings.stream)
            if message?.contentType == CloudEventEncoder.contentType, let id = message?.id {
                found.append(id)
            }
        }
        (self.journal, sequence) = (journal, stream.last)
        ahead = (known + found).suffix(Self.aheadMax)
        try save(nil, of: progress)
        return progress
    }

    func write(_ deliveries: [Delivery]) throws -> [Rejection] {
        var unsent = deliveries
        if !ahead.isEmpty {
            let stored = Set(ahead).intersection(deliveries.map(\.id))
            unsent.removeAll { stored.contains($0.id) }
            ahead.removeAll(where: stored.contains)
            isAheadSaved = isAheadSaved && stored.isEmpty
        }
        let outcomes = try connection.orClosed().publish(
            unsent.lazy.map { [subject, encoder, settings] delivery in
                NATSConnection.Publication(
                    subject: subject.destination(of: delivery.event),
                    headers: [
                        ("Nats-Msg-Id", delivery.id), ("Nats-Expected-Stream", settings.stream),
                        ("Content-Type", CloudEventEncoder.contentType),
                    ], body: encoder.encode(delivery))
            })
        var rejections: [Rejection] = []
        for (delivery, outcome) in zip(unsent, outcomes) {
            switch outcome {
            case .stored(let position): sequence = max(sequence, position)
            case .failed(JSStreamMessageExceedsMaximumErr.rawValue, let reason):
                rejections.append(Rejection(delivery, reason: reason))
            case .failed(_, let reason): throw BridgeError(reason)
            }
        }
        return rejections
    }

    func commit(_ update: FeedProgressUpdate, of progress: FeedProgress) throws {
        try save(update, of: progress)
    }

    private func save(_ update: FeedProgressUpdate?, of progress: FeedProgress) throws {
        let omitsAhead = try isAheadSaved && !journal.orClosed().needsSnapshot
        let base = Checkpoint(sequence: sequence, ahead: omitsAhead ? nil : ahead)
        try journal?.append(update, of: progress, base: base)
        isAheadSaved = true
    }
}
