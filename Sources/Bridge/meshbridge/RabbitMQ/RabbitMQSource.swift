// SPDX-License-Identifier: Apache-2.0

import CRabbitMQ
import MeshBridgeCore

/// Consumes a queue with manual acknowledgements.
actor RabbitMQSource: RelockingSource {
    /// These headers change with each redelivery, which would give one message many dead letters.
    private static let redeliveryHeaders = ["x-delivery-count", "x-acquired-count"]

    private let executor = BlockingExecutor("rabbitmq-source")
    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    private let settings: RabbitMQSettings
    private let queue: String
    private var topology: RabbitMQTopology
    private var connection: RabbitMQConnection?
    private var isConsuming = false
    /// The messages that `keepAlive` had to read. The prefetch count limits them.
    private var prefetched: [(message: Message, tag: UInt64)] = []
    private var lastTag: UInt64 = 0
    private var depth: (count: UInt64, measured: ContinuousClock.Instant)?

    init(_ settings: RabbitMQSettings, queue: String, client: String) {
        self.settings = settings
        self.queue = queue
        topology = RabbitMQTopology(settings, client: client)
    }

    var holdsLock: Bool { topology.holdsLock }

    func check() throws { try RabbitMQPermissions(settings).checkConsumer(of: queue) }
    func open() throws { connection = try topology.connect() }
    func close() { (connection, depth, isConsuming, prefetched) = (nil, nil, false, []) }

    func keepAlive() throws {
        let connection = try connection.requireOpen()
        while let delivery = try next(on: connection, seconds: 0) { prefetched.append(delivery) }
        try topology.bindIfDue(on: connection)
    }

    func receive() throws -> Received {
        let connection = try connection.requireOpen()
        // Consuming starts here and not in `open`. A paused source would otherwise fetch messages
        // without acknowledging them, and their redeliveries would exhaust the delivery limit.
        if !isConsuming { try connection.consume(queue, prefetch: UInt16(Received.countMax)) }
        isConsuming = true
        var received = Received()
        while !received.isFull {
            let seconds = received.messages.isEmpty ? 1 : 0
            let delivery =
                try prefetched.isEmpty
                ? next(on: connection, seconds: seconds) : prefetched.removeFirst()
            guard let delivery else { break }
            received.messages.append(delivery.message)
            lastTag = delivery.tag
        }
        try topology.bindIfDue(on: connection)
        if depth.map({ .now > $0.measured + .seconds(2) }) != false {
            depth = (UInt64(try connection.depth(of: queue)), .now)
        }
        received.waiting = depth?.count ?? 0
        received.gap = topology.gap.take()
        return received
    }

    private func next(on connection: RabbitMQConnection, seconds: Int) throws -> (
        message: Message, tag: UInt64
    )? {
        amqp_maybe_release_buffers(connection.handle)
        var (envelope, timeout) = (amqp_envelope_t(), timeval(tv_sec: seconds, tv_usec: 0))
        let reply = amqp_consume_message(connection.handle, &envelope, &timeout, 0)
        if reply.reply_type == AMQP_RESPONSE_LIBRARY_EXCEPTION {
            if reply.library_error == AMQP_STATUS_TIMEOUT.rawValue { return nil }
            if reply.library_error == AMQP_STATUS_UNEXPECTED_STATE.rawValue {
                let method = try connection.nextMethod(seconds: 0)
                guard method?.id == AMQP_BASIC_CANCEL_METHOD else { return nil }
                let cause = "RabbitMQ: the queue '\(queue)' was deleted or has failed"
                topology.gap = "\(cause), so the messages that it held may be lost"
                throw BridgeError(cause)
            }
        }
        try connection.check(reply)
        defer { amqp_destroy_envelope(&envelope) }
        return (Self.message(in: envelope), envelope.delivery_tag)
    }

    private static func message(in envelope: amqp_envelope_t) -> Message {
        var message = Message(topic: envelope.routing_key.text, body: envelope.message.body.buffer)
        let properties = envelope.message.properties
        func has(_ flag: Int32) -> Bool { properties._flags & amqp_flags_t(flag) != 0 }
        if has(AMQP_BASIC_MESSAGE_ID_FLAG) { message.id = properties.message_id.text }
        if has(AMQP_BASIC_CONTENT_TYPE_FLAG) { message.contentType = properties.content_type.text }
        guard has(AMQP_BASIC_HEADERS_FLAG) else { return message }
        for entry in properties.headers.fields {
            let name = entry.key.text.lowercased()
            if !redeliveryHeaders.contains(name) { message.headers[name] = entry.value.text }
        }
        return message
    }

    func acknowledge() throws {
        let connection = try connection.requireOpen()
        try RabbitMQConnection.check(
            amqp_basic_ack(connection.handle, connection.channel, lastTag, 1))
    }
}
