// SPDX-License-Identifier: Apache-2.0

import CRabbitMQ
import MeshBridgeCore

/// Publishes persistent messages with publisher confirms.
actor RabbitMQSink: Sink {
    private let executor = BlockingExecutor("rabbitmq-sink")
    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    private let settings: RabbitMQSettings
    private let routingKey: Route
    private let encoder: CloudEventEncoder
    private var topology: RabbitMQTopology
    private var connection: RabbitMQConnection?
    /// The pending confirms. They outlive a `send` if a resource alarm blocks the connection.
    private var confirms = PublisherConfirms()
    /// The ids that were returned as unroutable once. They get one retry after rebinding.
    private var returnedOnce: Set<String> = []
    /// The broker's size limit, learned when an oversized message made it close the channel.
    private var sizeLimit: (bytes: Int, learned: ContinuousClock.Instant)?

    init(
        _ settings: RabbitMQSettings, routingKey: Route, client: String, encoder: CloudEventEncoder
    ) {
        self.settings = settings
        self.routingKey = routingKey
        self.encoder = encoder
        topology = RabbitMQTopology(settings, client: client)
    }

    var window: SendWindow { settings.isPipelined ? .batch : .onePerScope }

    func check() throws { try RabbitMQPermissions(settings).checkPublisher() }
    func close() { (connection, confirms, returnedOnce) = (nil, PublisherConfirms(), []) }

    func open() throws {
        let connection = try topology.connect()
        if let gap = topology.gap.take() { throw DataGap(gap) }
        try connection.enableConfirms()
        self.connection = connection
    }

    func keepAlive() throws {
        let connection = try connection.requireOpen()
        while try readResponse(on: connection, seconds: 0) {}
        try topology.bindIfDue(on: connection)
    }

    func send(_ deliveries: [Delivery], report: inout SendReport) throws {
        let connection = try connection.requireOpen()
        let returnedBefore = returnedOnce
        let channelError = try connection.refusal {
            defer { collectOutcomes(of: deliveries, into: &report) }
            try keepAlive()
            for (index, delivery) in deliveries.enumerated() where connection.alarm == nil {
                report.outcomes[index] = try publish(delivery, on: connection)
                while try readResponse(on: connection, seconds: 0) {}
            }
            while !confirms.isSettled, connection.alarm == nil {
                guard try readResponse(on: connection, seconds: 30) else {
                    throw BridgeError("RabbitMQ: timed out waiting for confirms")
                }
            }
        }
        if let channelError {
            guard let bytes = channelError.messageBytesMax else { throw channelError }
            (sizeLimit, confirms) = ((bytes, .now), PublisherConfirms())
            try connection.enableConfirms()
        }
        if let reason = connection.alarm ?? channelError?.description {
            report.outcomes = report.outcomes.map { $0 ?? .deferred(reason) }
            returnedOnce = []
        } else if !returnedOnce.isSubset(of: returnedBefore) {
            try topology.bind(on: connection)  // A newly returned message may lack its binding.
        }
    }

    /// Returns an outcome only for a delivery that cannot be published.
    private func publish(_ delivery: Delivery, on connection: RabbitMQConnection) throws
        -> DeliveryOutcome?
    {
        guard !confirms.contains(delivery.id) else { return nil }
        let (key, body) = (routingKey.destination(of: delivery.event), encoder.encode(delivery))
        guard key.utf8.count <= RabbitMQSettings.nameBytesMax else {
            return .refused("RabbitMQ: the routing key is too long")
        }
        // The limit expires, because an operator may raise it.
        if let sizeLimit, body.count > sizeLimit.bytes, .now < sizeLimit.learned + .seconds(60) {
            return .refused("RabbitMQ: \(body.count) bytes exceed the broker's max_message_size")
        }
        try connection.publish(body, id: delivery.id, exchange: settings.exchange, key: key)
        confirms.recordPublish(delivery.id)
        return nil
    }

    private func collectOutcomes(of deliveries: [Delivery], into report: inout SendReport) {
        for (index, id) in deliveries.map(\.id).enumerated() {
            guard let response = confirms.takeResponse(to: id) else { continue }
            let wasReturnedBefore = returnedOnce.remove(id) != nil
            let mayRebindingHelp = !wasReturnedBefore && settings.queue != nil
            switch response {
            case .accepted: report.outcomes[index] = .confirmed
            case .rejected:
                report.outcomes[index] = .deferred("RabbitMQ: a queue is full or unavailable")
            case .returned(let reason) where !mayRebindingHelp:
                report.outcomes[index] = .refused("RabbitMQ: \(reason)")
            case .returned(let reason):
                returnedOnce.insert(id)
                report.outcomes[index] = .deferred("RabbitMQ: \(reason)")
            }
        }
    }

    /// Returns false if nothing arrived in time.
    private func readResponse(on connection: RabbitMQConnection, seconds: Int) throws -> Bool {
        guard let method = try connection.nextMethod(seconds: seconds) else { return false }
        switch method.id {
        case AMQP_BASIC_ACK_METHOD:
            let ack = method.decoded.load(as: amqp_basic_ack_t.self)
            confirms.recordConfirm(
                tag: ack.delivery_tag, isMultiple: ack.multiple != 0, isPositive: true)
        case AMQP_BASIC_NACK_METHOD:
            let nack = method.decoded.load(as: amqp_basic_nack_t.self)
            confirms.recordConfirm(
                tag: nack.delivery_tag, isMultiple: nack.multiple != 0, isPositive: false)
        case AMQP_BASIC_RETURN_METHOD:
            let reason = method.decoded.load(as: amqp_basic_return_t.self).reply_text.text
            var message = amqp_message_t()
            try connection.check(
                amqp_read_message(connection.handle, connection.channel, &message, 0))
            confirms.recordReturn(message.properties.message_id.text, reason: reason)
            amqp_destroy_message(&message)
        default: break
        }
        return true
    }
}
