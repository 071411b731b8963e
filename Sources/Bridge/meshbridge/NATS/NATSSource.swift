// SPDX-License-Identifier: Apache-2.0

import CNATS
import MeshBridgeCore

/// Reads a stream through a durable pull consumer.
actor NATSSource: Source {
    private static let idleCheckInterval = Duration.seconds(3)

    private let executor = BlockingExecutor("nats-source")
    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    private let settings: NATSSettings
    private let subject: String?
    private let consumerName: String
    private let savedSession: SessionRecord
    private var consumer: NATSConsumer?
    private var subscription: OpaquePointer?
    private var unacknowledged: [(handle: OpaquePointer, sequence: UInt64)] = []
    private var filter: String?
    private var streamCreated: Int64?
    /// Every message up to this sequence number is stored, filtered out or known to be lost.
    private var position: UInt64 = 0
    private var checkedAt = ContinuousClock.now
    private var unreportedLoss: String?

    init(_ settings: NATSSettings, subject: String?, consumer: String, record: SessionRecord) {
        self.settings = settings
        self.subject = subject
        savedSession = record
        consumerName = consumer
    }

    private var spec: NATSStream.Spec {
        .init(subject: subject, bytesMax: settings.bytesMax)
    }

    private func connect() throws -> NATSConsumer {
        let stream = NATSStream(connection: try NATSConnection(settings), name: settings.stream)
        return NATSConsumer(stream: stream, name: consumerName)
    }

    func check() throws {
        let consumer = try connect()
        try NATSAccount.checkCreation(of: [(consumer.stream, spec)])
        try consumer.probe("INFO")
        if try consumer.stream.state() == nil || consumer.state() == nil {
            try consumer.probe("DURABLE.CREATE")
        }
        try consumer.probe("MSG.NEXT")
    }

    func open() async throws {
        let consumer = try connect()
        let connection = consumer.stream.connection
        self.consumer = consumer
        // Messages of an earlier connection are redelivered only after their timeout. Newer ones
        // would overtake them, and an old value would then replace a new one.
        if let timeout = try await resume(consumer).redelivery {
            try await Task.sleep(for: timeout + .milliseconds(500))
        }
        try Arena.with { arena in
            // A subscription that is bound to an existing consumer does not delete it.
            var options = jsSubOptions()
            jsSubOptions_Init(&options)
            options.Stream = arena.string(settings.stream)
            options.Consumer = arena.string(consumerName)
            try NATSConnection.check(
                js_PullSubscribe(
                    &subscription, connection.jetStream, subject ?? "", consumerName, nil, &options,
                    nil))
        }
    }

    /// Creates the stream and the consumer if necessary, and reports messages lost in the meantime.
    private func resume(_ consumer: NATSConsumer) async throws -> NATSConsumer.State {
        let previousSession = try await savedSession.load()
        let stream = try consumer.stream.ensure(spec)
        // A session includes the stream's creation time, which reveals a replaced stream.
        let sessionPrefix = "\(settings.stream) \(consumerName) "
        let session = sessionPrefix + String(stream.created)
        let wasUsedBefore = previousSession?.hasPrefix(sessionPrefix) == true
        if stream.created != streamCreated || stream.last < position { position = 0 }
        streamCreated = stream.created
        let isConsumerMissing = try consumer.state() == nil
        if isConsumerMissing {
            // A work queue holds only unread messages, and a consumer must start at the first.
            try consumer.create(filter: subject, after: stream.removesConsumed ? 0 : position)
        }
        let state = try consumer.requireState()
        filter = state.filter
        // Without a position of our own, use the consumer's, unless it was lost and recreated.
        if position == 0, !(isConsumerMissing && wasUsedBefore) { position = state.position }
        if wasUsedBefore || state.hasDelivered { noteDroppedMessages(in: stream) }
        if wasUsedBefore, previousSession != session, !state.hasDelivered {
            unreportedLoss =
                "NATS: the stream \(settings.stream) was replaced; any unread messages are lost"
        }
        try await savedSession.reportLoss(unreportedLoss)
        unreportedLoss = nil
        if previousSession != session { try await savedSession.save(session) }
        return state
    }

    private func noteDroppedMessages(in stream: StreamState) {
        let count = stream.dropped(after: position, filter: filter)
        guard count > 0 else { return }
        position += count
        unreportedLoss =
            "NATS: the stream \(settings.stream) dropped up to \(count) messages "
            + "before the source read them"
    }

    /// Compares the stream with what the source has read. A pull request reveals neither dropped
    /// messages nor a deleted consumer.
    private func checkForLoss() throws {
        let consumer = try consumer.requireOpen()
        let stream = try consumer.stream.requireState()
        guard stream.created == streamCreated else {
            throw BridgeError("NATS: the stream \(settings.stream) was replaced")
        }
        noteDroppedMessages(in: stream)
        if unacknowledged.isEmpty, try consumer.requireState().isDrained { position = stream.last }
        checkedAt = .now
    }

    func keepAlive() throws {
        try consumer.requireOpen().stream.connection.requireConnected()
        for message in unacknowledged {
            try NATSConnection.check(natsMsg_InProgress(message.handle, nil))
        }
    }

    func close() {
        for message in exchange(&unacknowledged, with: []) { natsMsg_Destroy(message.handle) }
        natsSubscription_Destroy(subscription.take())
        consumer = nil
    }

    func receive() throws -> Received {
        var received = Received()
        // A request returns early only when it is full, so ask for no more than is waiting.
        try fetch(1, into: &received)
        if received.waiting > 0 {
            try fetch(Int32(min(received.waiting, UInt64(Received.countMax - 1))), into: &received)
        }
        let isContiguous = unacknowledged.enumerated().allSatisfy {
            $1.sequence == position &+ UInt64($0 + 1)
        }
        if !isContiguous || (unacknowledged.isEmpty && .now > checkedAt + Self.idleCheckInterval) {
            try checkForLoss()
        }
        received.gap = unreportedLoss.take()
        return received
    }

    private func fetch(_ count: Int32, into received: inout Received) throws {
        var list = natsMsgList()
        let status = natsSubscription_Fetch(&list, subscription, count, 1000, nil)
        defer { natsMsgList_Destroy(&list) }
        guard status != NATS_TIMEOUT else {
            let connection = try consumer.requireOpen().stream.connection
            try connection.requirePermitted()
            return try connection.requireConnected()
        }
        try NATSConnection.check(status)
        for index in 0..<Int(list.Count) {
            guard let handle = list.Msgs[index].take() else { continue }
            var metadata: UnsafeMutablePointer<jsMsgMetaData>?
            let status = natsMsg_GetMetaData(&metadata, handle)
            defer { jsMsgMetaData_Destroy(metadata) }
            unacknowledged.append((handle, metadata?.pointee.Sequence.Stream ?? 0))
            try NATSConnection.check(status)
            guard let delivery = metadata?.pointee else { continue }
            var message = Message(nats: handle)
            // The timestamp keeps ids unique if the stream is deleted and created again.
            message.id = message.id ?? "\(delivery.Timestamp)-\(delivery.Sequence.Stream)"
            received.messages.append(message)
            received.waiting = delivery.NumPending
        }
    }

    func acknowledge() throws {
        // Acknowledge in order, because redelivering only older messages would undo newer writes.
        while !unacknowledged.isEmpty {
            let (message, sequence) = unacknowledged.removeFirst()
            position = max(position, sequence)
            defer { natsMsg_Destroy(message) }
            try NATSConnection.check(natsMsg_Ack(message, nil))
        }
        let connection = try consumer.requireOpen().stream.connection
        try connection.check(
            natsConnection_FlushTimeout(connection.handle, NATSConnection.timeoutMs))
        try connection.requirePermitted()
    }
}
