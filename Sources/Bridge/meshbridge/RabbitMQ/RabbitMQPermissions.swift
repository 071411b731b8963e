// SPDX-License-Identifier: Apache-2.0

import CRabbitMQ
import MeshBridgeCore

/// Tests a user's permissions with requests that are deliberately invalid or have no effect.
///
/// AMQP cannot list permissions, but RabbitMQ checks them before it validates arguments.
struct RabbitMQPermissions {
    private let settings: RabbitMQSettings
    private let connection: RabbitMQConnection

    init(_ settings: RabbitMQSettings) throws {
        self.settings = settings
        connection = try RabbitMQConnection(settings.broker, attempt: 0)
    }

    func checkConsumer(of queue: String) throws {
        try checkTopology()
        try require("read permission on the queue") {
            try connection.consume(queue, prefetch: 1, arguments: ["x-priority": .text("invalid")])
        }
    }

    func checkPublisher() throws {
        try checkTopology()
        do {
            try require("write permission on the exchange") {
                try connection.call { _ in amqp_tx_select(connection.handle, connection.channel) }
                try connection.publish([], id: "check", exchange: settings.exchange, key: "")
                try connection.call { _ in amqp_tx_rollback(connection.handle, connection.channel) }
            }
        } catch {
            // A notification may explain a timeout. Without one, the first error is the cause.
            _ = try? connection.nextMethod(seconds: 0)
            if let alarm = connection.alarm { throw BridgeError(alarm) }
            throw error
        }
    }

    private func checkTopology() throws {
        if try !connection.hasExchange(settings.exchange) {
            try require("configure permission to create the exchange") {
                try connection.declareExchange(
                    settings.exchange, arguments: ["alternate-exchange": .integer(-1)])
            }
        }
        guard let queue = settings.queue else { return }
        if try !connection.hasQueue(queue) {
            try require("configure permission to create the queue") {
                try connection.declareQueue(queue, arguments: ["x-expires": .integer(-1)])
            }
        }
        guard !settings.bindings.isEmpty else { return }
        // Unbinding needs the same permissions, and no binding has this pattern.
        try require("write permission on the queue and read permission on the exchange") {
            _ = try connection.call {
                amqp_queue_unbind(
                    connection.handle, connection.channel, $0.amqp(queue),
                    $0.amqp(settings.exchange), $0.amqp("meshbridge-check"), amqp_empty_table)
            }
        }
    }

    private func require(_ permission: String, for request: () throws -> Void) throws {
        // Topic permissions depend on the routing key, and these requests have no real one.
        guard let refusal = try connection.refusal(of: request),
            refusal.code == AMQP_ACCESS_REFUSED, !refusal.text.contains("access to topic")
        else { return }
        throw BridgeError("\(refusal); the user needs \(permission)")
    }
}
