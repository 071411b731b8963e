// SPDX-License-Identifier: Apache-2.0

import CRabbitMQ
import MeshBridgeCore
import MeshClient

/// Publishes persistent messages with publisher confirms.
actor RabbitMQSink: Sink {
    private let executor = BlockingExecutor("rabbitmq-sink")
    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    private let settings: RabbitMQSettings
    private let routingKey: Route
    private let encoder: CloudEventEncoder
    private var connection: RabbitMQConnection?
    private var attempts = 0
    /// Confirms count the messages of a channel.
    private var lastTag: UInt64 = 0
    /// The broker's size limit, and when it revealed it by closing the channel.
    private var sizeLimit: (bytes: Int, learned: ContinuousClock.Instant)?

    init(_ settings: RabbitMQSettings, routingKey: Route, encoder: CloudEventEncoder) {
        self.settings = settings
        self.routingKey = routingKey
        self.encoder = encoder
    }

    func check() throws { _ = try RabbitMQConnection(settings.broker, attempt: 0) }
    func keepAlive() throws { _ = try connection.orClosed().nextMethod(seconds: 0) }
    func close() { connection = nil }

    func open() throws {
        defer { attempts += 1 }
        let connection = try RabbitMQConnection(settings.broker, attempt: attempts)
        try connection.declare(settings)
        try connection.enableConfirms()
        (self.connection, lastTag) = (connection, 0)
    }

    func write(_ deliveries: [Delivery]) throws -> [Rejection] {
        let connection = try connection.orClosed()
        // An operator may have raised the limit since.
        let bytesMax = sizeLimit.flatMap { .now < $0.learned + .seconds(60) ? $0.bytes : nil }
        var rejections: [Rejection] = []
        var unconfirmed = Set<UInt64>()
        for delivery in deliveries {
            let (key, body) = (routingKey.destination(of: delivery.event), encoder.encode(delivery))
            if key.utf8.count > RabbitMQSettings.nameBytesMax {
                rejections.append(
                    Rejection(delivery, reason: "RabbitMQ: the routing key is too long"))
            } else if body.count > bytesMax ?? .max {
                let reason = "RabbitMQ: \(body.count) bytes exceed the broker's max_message_size"
                rejections.append(Rejection(delivery, reason: reason))
            } else {
                try publish(body, id: delivery.id, key: key, on: connection)
                lastTag += 1
                unconfirmed.insert(lastTag)
            }
        }
        do {
            let returned = try awaitConfirms(unconfirmed, on: connection)
            return rejections
                + deliveries.compactMap { delivery in
                    returned[delivery.id].map { Rejection(delivery, reason: "RabbitMQ: \($0)") }
                }
        } catch let closed as RabbitMQConnection.Closed where closed.text.contains("max size") {
            sizeLimit = closed.text.split(separator: " ").last.flatMap { Int($0) }.map {
                ($0, .now)
            }
            throw closed
        }
    }

    private func publish(
        _ body: [UInt8], id: String, key: String, on connection: RabbitMQConnection
    )
        throws
    {
        try Arena.with { arena in
            var properties = amqp_basic_properties_t()
            properties._flags = amqp_flags_t(
                AMQP_BASIC_CONTENT_TYPE_FLAG | AMQP_BASIC_DELIVERY_MODE_FLAG
                    | AMQP_BASIC_MESSAGE_ID_FLAG)
            properties.content_type = arena.amqp(CloudEventEncoder.contentType)
            properties.delivery_mode = UInt8(AMQP_DELIVERY_PERSISTENT.rawValue)
            properties.message_id = arena.amqp(id)
            // Without `mandatory`, the broker confirms a message that no queue has received.
            let mandatory: amqp_boolean_t = 1
            try RabbitMQConnection.check(
                amqp_basic_publish(
                    connection.handle, connection.channel, arena.amqp(settings.exchange),
                    arena.amqp(key), mandatory, 0, &properties, arena.amqp(body)))
        }
    }

    /// Returns the reasons for the messages that came back, by message id.
    private func awaitConfirms(_ tags: Set<UInt64>, on connection: RabbitMQConnection) throws
        -> [String: String]
    {
        var (unconfirmed, returned) = (tags, [String: String]())
        while !unconfirmed.isEmpty {
            guard let method = try connection.nextMethod(seconds: 30) else {
                throw BridgeError("RabbitMQ: timed out waiting for confirms")
            }
            switch method.id {
            case AMQP_BASIC_ACK_METHOD:
                let ack = method.decoded.load(as: amqp_basic_ack_t.self)
                unconfirmed.remove(ack.delivery_tag)
                if ack.multiple != 0 { unconfirmed = unconfirmed.filter { $0 > ack.delivery_tag } }
            case AMQP_BASIC_NACK_METHOD:
                throw BridgeError(
                    "RabbitMQ: the broker did not accept a message; a queue may be full")
            case AMQP_BASIC_RETURN_METHOD:
                let reason = method.decoded.load(as: amqp_basic_return_t.self).reply_text.text
                var message = amqp_message_t()
                try connection.check(
                    amqp_read_message(connection.handle, connection.channel, &message, 0))
                returned[message.properties.message_id.text] = reason
                amqp_destroy_message(&message)
            default: break
            }
        }
        return returned
    }
}
