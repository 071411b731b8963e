// SPDX-License-Identifier: Apache-2.0

import CRabbitMQ
import MeshBridgeCore

/// Creates a connector's lock, exchange, queue and bindings, and restores them after a deletion.
struct RabbitMQTopology {
    /// How often to bind again, because the broker does not announce that a binding was deleted.
    private static let bindInterval = Duration.seconds(10)

    private let settings: RabbitMQSettings
    private let client: String
    private var attempts = 0
    private var hasWarned = false
    private var hasSeenQueue = false
    private var boundAt = ContinuousClock.now
    /// False if the user may not declare the lock.
    private(set) var holdsLock: Bool = false
    /// A data loss message, set when the queue was deleted. The connector reports and clears it.
    var gap: String?

    init(_ settings: RabbitMQSettings, client: String) {
        self.settings = settings
        self.client = client
    }

    mutating func connect() throws -> RabbitMQConnection {
        defer { attempts += 1 }
        let connection = try RabbitMQConnection(settings.broker, attempt: attempts)
        try lock(on: connection)
        if try !connection.hasExchange(settings.exchange) {
            try connection.declareExchange(settings.exchange)
        }
        guard let queue = settings.queue else { return connection }
        if try !connection.hasQueue(queue) {
            // Any further argument would break clients that also declare the queue.
            try connection.declareQueue(queue, arguments: ["x-queue-type": .text("quorum")])
            if hasSeenQueue {
                gap = "RabbitMQ: the queue '\(queue)' was deleted, with any messages that it held"
            }
        }
        hasSeenQueue = true
        try bind(on: connection)
        return connection
    }

    /// Elects one bridge by declaring an exclusive queue. An exclusive consumer would not work:
    /// quorum queues ignore that flag, and on other queues it would lock out legitimate consumers.
    private mutating func lock(on connection: RabbitMQConnection) throws {
        let targetHash = Fingerprint.of([settings.exchange, settings.queue ?? ""]).prefix(8)
        let name = "\(client)-lock-\(targetHash)"
        let refusal = try connection.refusal {
            try connection.declareQueue(
                name, isExclusive: true, arguments: ["x-queue-type": .text("classic")])
        }
        holdsLock = refusal == nil
        guard let refusal else { return }
        if refusal.code == AMQP_RESOURCE_LOCKED { throw Standby() }
        if !hasWarned { Log.warning(client, "running without a lock for a standby: \(refusal)") }
        hasWarned = true
    }

    /// Throws if the queue or the exchange is missing, so that the next `connect` creates it.
    mutating func bind(on connection: RabbitMQConnection) throws {
        boundAt = .now
        guard let queue = settings.queue else { return }
        if settings.bindings.isEmpty { _ = try connection.depth(of: queue) }
        for pattern in settings.bindings {
            try connection.call {
                amqp_queue_bind(
                    connection.handle, connection.channel, $0.amqp(queue),
                    $0.amqp(settings.exchange), $0.amqp(pattern), amqp_empty_table)
            }
        }
    }

    mutating func bindIfDue(on connection: RabbitMQConnection) throws {
        guard connection.alarm == nil, .now > boundAt + Self.bindInterval else { return }
        try bind(on: connection)
    }
}
