// SPDX-License-Identifier: Apache-2.0

import CRabbitMQ
import MeshBridgeCore

/// Consumes a queue with manual acknowledgements.
actor RabbitMQSource: Source {
    private let executor = BlockingExecutor("rabbitmq-source")
    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    private let settings: RabbitMQSettings
    private let queue: String
    private var connection: RabbitMQConnection?
    private var attempts = 0
    private var lastTag: UInt64 = 0
    private var depth: (count: UInt64, measured: ContinuousClock.Instant)?

    init(_ settings: RabbitMQSettings, queue: String) {
        self.settings = settings
        self.queue = queue
    }

    func check() throws { _ = try RabbitMQConnection(settings.broker, attempt: 0) }
    func close() { (connection, depth) = (nil, nil) }

    func open() throws {
        defer { attempts += 1 }
        let connection = try RabbitMQConnection(settings.broker, attempt: attempts)
        try connection.declare(settings)
        try connection.consume(queue, prefetch: UInt16(Received.countMax))
        self.connection = connection
    }

    func receive() throws -> Received {
        let connection = try connection.orClosed()
        var received = Received()
        while !received.isFull,
            let message = try next(on: connection, seconds: received.messages.isEmpty ? 1 : 0)
        {
            received.messages.append(message)
        }
        // This also notices a queue that was deleted.
        if depth.map({ .now > $0.measured + .seconds(2) }) != false {
            depth = (UInt64(try connection.depth(of: queue)), .now)
        }
        received.waiting = depth?.count ?? 0
        return received
    }

    private func next(on connection: RabbitMQConnection, seconds: Int) throws -> Message? {
        amqp_maybe_release_buffers(connection.handle)
        var (envelope, timeout) = (amqp_envelope_t(), timeval(tv_sec: seconds, tv_usec: 0))
        let reply = amqp_consume_message(connection.handle, &envelope, &timeout, 0)
        if reply.reply_type == AMQP_RESPONSE_LIBRARY_EXCEPTION {
            if reply.library_error == AMQP_STATUS_TIMEOUT.rawValue { return nil }
            if reply.library_error == AMQP_STATUS_UNEXPECTED_STATE.rawValue {
                _ = try connection.nextMethod(seconds: 0)
                throw BridgeError("RabbitMQ: the broker cancelled the consumer")
            }
        }
        try connection.check(reply)
        defer { amqp_destroy_envelope(&envelope) }
        lastTag = envelope.delivery_tag
        var message = Message(topic: envelope.routing_key.text, body: envelope.message.body.buffer)
        let properties = envelope.message.properties
        func has(_ flag: Int32) -> Bool { properties._flags & amqp_flags_t(flag) != 0 }
        if has(AMQP_BASIC_MESSAGE_ID_FLAG) { message.id = properties.message_id.text }
        if has(AMQP_BASIC_CONTENT_TYPE_FLAG) { message.contentType = properties.content_type.text }
        guard has(AMQP_BASIC_HEADERS_FLAG) else { return message }
        let table = properties.headers
        for entry in UnsafeBufferPointer(start: table.entries, count: Int(table.num_entries)) {
            let name = entry.key.text.lowercased()
            // A quorum queue adds this, and it would make each redelivery another dead letter.
            if name != "x-delivery-count" { message.headers[name] = Self.text(of: entry.value) }
        }
        return message
    }

    /// A string, integer or Boolean field.
    private static func text(of field: amqp_field_value_t) -> String? {
        switch Unicode.Scalar(field.kind) {
        case "S", "x": field.value.bytes.text
        case "t": field.value.boolean == 0 ? "false" : "true"
        case "b": "\(field.value.i8)"
        case "B": "\(field.value.u8)"
        case "s": "\(field.value.i16)"
        case "u": "\(field.value.u16)"
        case "I": "\(field.value.i32)"
        case "i": "\(field.value.u32)"
        case "l": "\(field.value.i64)"
        case "L", "T": "\(field.value.u64)"
        default: nil
        }
    }

    func acknowledge() throws {
        let connection = try connection.orClosed()
        try RabbitMQConnection.check(
            amqp_basic_ack(connection.handle, connection.channel, lastTag, 1))
    }
}
