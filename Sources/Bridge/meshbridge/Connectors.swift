// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// A connection to a broker, database or web server. Its methods are called one at a time.
///
/// Every thrown error is transient: the runner closes the connector and opens it again.
protocol Connector: Sendable {
    /// Connects and disconnects, without changing anything or disturbing a running bridge.
    func check() async throws
    /// Connects, and creates what is missing at the target.
    func open() async throws
    func close() async
}

protocol Sink: Connector {
    /// Returns once the target has accepted every delivery except those returned.
    func write(_ deliveries: [Delivery]) async throws -> [Rejection]
    /// Called every second while idle, to serve heartbeats and to notice a lost connection.
    func keepAlive() async throws
}

/// A sink that keeps its progress at the target, so that restoring the target rewinds it.
protocol CheckpointingSink: Sink {
    /// Called once after `open`.
    func loadProgress() async throws -> FeedProgress
    /// Completes the preceding `write`, if any. `progress` includes `update`.
    func commit(_ update: FeedProgressUpdate, of progress: FeedProgress) async throws
}

protocol Source: Connector {
    /// Waits up to a second for messages.
    func receive() async throws -> Received
    /// Tells the broker that the messages of the last `receive` are stored.
    func acknowledge() async throws
}

struct Received: Sendable {
    /// A source stops adding messages at either limit.
    static let countMax = 64
    private static let bytesMax = 4 << 20

    var messages: [Message] = []
    /// How many more the broker holds, as far as it says.
    var waiting: UInt64 = 0

    var isFull: Bool {
        messages.count >= Self.countMax || messages.reduce(0) { $0 + $1.byteCount } >= Self.bytesMax
    }
}

/// Thrown by `open` while another bridge holds the target's lock.
struct Standby: Error {}

func makeSink(_ settings: SinkSettings, identity: BridgeIdentity) -> any Sink {
    let encoder = CloudEventEncoder(identity)
    let client = identity.clientName(of: settings.name)
    // Without the bridge's name, so that a standby or a replacement finds the same progress.
    let owner = "\(identity.site)/\(settings.name)"
    return switch settings.target {
    case .postgres(let target):
        PostgresSink(target, namespaces: settings.filter.namespaces, owner: owner)
    case .webhook(let broker, let file): WebhookSink(broker, secretFile: file, encoder: encoder)
    case .nats(let target, let subject):
        NATSSink(target, subject: subject, owner: owner, encoder: encoder)
    case .rabbitmq(let target, let key): RabbitMQSink(target, routingKey: key, encoder: encoder)
    case .mqtt(let broker, let topic, let retains):
        MQTTSink(broker, topic: topic, retains: retains, clientID: client, encoder: encoder)
    case .kafka(let target, let topic): KafkaSink(target, topic: topic, encoder: encoder)
    }
}

func makeSource(_ settings: SourceSettings, identity: BridgeIdentity) -> any Source {
    let client = identity.clientName(of: settings.name)
    return switch settings.target {
    case .nats(let target, let subject, let consumer):
        NATSSource(target, subject: subject, consumer: consumer ?? client)
    case .rabbitmq(let target, let queue): RabbitMQSource(target, queue: queue)
    case .mqtt(let broker, let topics, let id):
        MQTTSource(broker, topics: topics, clientID: id ?? client)
    case .kafka(let target, let topics, let group):
        KafkaSource(target, topics: topics, group: group ?? client)
    }
}

extension Optional {
    /// A connector's connection, which exists between `open` and `close`.
    func orClosed() throws(BridgeError) -> Wrapped {
        guard let self else { throw BridgeError("the connection is closed") }
        return self
    }
}
