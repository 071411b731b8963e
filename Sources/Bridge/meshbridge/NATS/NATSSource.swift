// SPDX-License-Identifier: Apache-2.0

import CNATS
import MeshBridgeCore

/// Reads a stream through a durable pull consumer.
actor NATSSource: Source {
    private static let ackWaitNs: Int64 = 5_000_000_000

    private let executor = BlockingExecutor("nats-source")
    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    private let settings: NATSSettings
    private let subject: String?
    private let consumer: String
    private var connection: NATSConnection?
    private var subscription: OpaquePointer?
    private var unacknowledged: [OpaquePointer] = []

    init(_ settings: NATSSettings, subject: String?, consumer: String) {
        self.settings = settings
        self.subject = subject
        self.consumer = consumer
    }

    func check() throws {
        if try NATSConnection(settings).stream(settings.stream) == nil, subject == nil {
            throw BridgeError("NATS: the stream \(settings.stream) does not exist")
        }
    }

    func open() async throws {
        let connection = try NATSConnection(settings)
        self.connection = connection
        _ = try connection.ensureStream(settings.stream, subject: subject)
        // Messages of an earlier connection are redelivered only after their timeout. Newer ones
        // would overtake them, and an old value would then replace a new one.
        if let timeout = try ensureConsumer(connection) {
            try await Task.sleep(for: timeout + .milliseconds(500))
        }
        try Arena.with { arena in
            // A subscription that is bound to an existing consumer does not delete it.
            var options = jsSubOptions()
            jsSubOptions_Init(&options)
            options.Stream = arena.string(settings.stream)
            options.Consumer = arena.string(consumer)
            try NATSConnection.check(
                js_PullSubscribe(
                    &subscription, connection.jetStream, subject ?? "", consumer, nil, &options, nil
                ))
        }
    }

    /// Returns the consumer's acknowledgement timeout if it has unacknowledged messages.
    private func ensureConsumer(_ connection: NATSConnection) throws -> Duration? {
        var info: UnsafeMutablePointer<jsConsumerInfo>?
        defer { jsConsumerInfo_Destroy(info) }
        let jetStream = connection.jetStream
        let status = js_GetConsumerInfo(&info, jetStream, settings.stream, consumer, nil, nil)
        guard status == NATS_NOT_FOUND else {
            try NATSConnection.check(status)
            guard let info = info?.pointee, info.NumAckPending > 0 else { return nil }
            return .nanoseconds(info.Config.pointee.AckWait)
        }
        try Arena.with { arena in
            var config = jsConsumerConfig()
            jsConsumerConfig_Init(&config)
            (config.Durable, config.FilterSubject) = (arena.string(consumer), arena.string(subject))
            (config.AckPolicy, config.AckWait) = (js_AckExplicit, Self.ackWaitNs)
            (config.DeliverPolicy, config.ReplayPolicy) = (js_DeliverAll, js_ReplayInstant)
            try NATSConnection.check(
                js_AddConsumer(nil, jetStream, settings.stream, &config, nil, nil))
        }
        return nil
    }

    func close() {
        for message in exchange(&unacknowledged, with: []) { natsMsg_Destroy(message) }
        natsSubscription_Destroy(subscription.take())
        connection = nil
    }

    func receive() throws -> Received {
        var received = Received()
        // A request returns early only when it is full, so ask for no more than is waiting.
        try fetch(1, into: &received)
        if received.waiting > 0 {
            try fetch(Int32(min(received.waiting, UInt64(Received.countMax - 1))), into: &received)
        }
        return received
    }

    private func fetch(_ count: Int32, into received: inout Received) throws {
        var list = natsMsgList()
        let status = natsSubscription_Fetch(&list, subscription, count, 1000, nil)
        defer { natsMsgList_Destroy(&list) }
        guard status != NATS_TIMEOUT else { return try connection.orClosed().requireConnected() }
        try NATSConnection.check(status)
        for index in 0..<Int(list.Count) {
            guard let handle = list.Msgs[index].take() else { continue }
            unacknowledged.append(handle)
            var metadata: UnsafeMutablePointer<jsMsgMetaData>?
            try NATSConnection.check(natsMsg_GetMetaData(&metadata, handle))
            defer { jsMsgMetaData_Destroy(metadata) }
            guard let position = metadata?.pointee else { continue }
            var message = Message(nats: handle)
            // The time tells a stream from an earlier one of the same name.
            message.id = message.id ?? "\(position.Timestamp)-\(position.Sequence.Stream)"
            received.messages.append(message)
            received.waiting = position.NumPending
        }
    }

    func acknowledge() throws {
        // In order: a redelivery of only the older messages would undo the newer ones.
        while !unacknowledged.isEmpty {
            let message = unacknowledged.removeFirst()
            defer { natsMsg_Destroy(message) }
            try NATSConnection.check(natsMsg_Ack(message, nil))
        }
        try NATSConnection.check(
            natsConnection_FlushTimeout(try connection.orClosed().handle, NATSConnection.timeoutMs))
    }
}
