// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore

func makeSink(_ settings: SinkSettings, identity: BridgeIdentity) -> any Sink {
    let encoder = CloudEventEncoder(identity)
    let client = identity.clientName(of: settings.name)
    // This keys the sink's progress. It omits the bridge's name, so that a standby or a replacement
    // finds the same progress.
    let sinkName = "\(identity.site)/\(settings.name)"
    return switch settings.target {
    case .postgres(let target):
        PostgresSink(target, namespaces: settings.filter.namespaces, sinkName: sinkName)
    case .webhook(let target): WebhookSink(target, encoder: encoder)
    case .nats(let target, let subject):
        NATSSink(target, subject: subject, sinkName: sinkName, encoder: encoder)
    case .rabbitmq(let target, let key):
        RabbitMQSink(target, routingKey: key, client: client, encoder: encoder)
    case .mqtt(let target, let publishing):
        MQTTSink(
            MQTTClient(target, defaultID: client), settings: publishing,
            namespaceCount: settings.filter.namespaces.count, encoder: encoder)
    case .kafka(let target, let topic):
        KafkaSink(target, topic: topic, namespaces: settings.filter.namespaces, encoder: encoder)
    }
}

func makeSource(
    _ settings: SourceSettings, identity: BridgeIdentity, mesh: MeshSession?, monitor: Monitor?,
    databases: SharedDatabases? = nil
) -> any Source {
    let client = identity.clientName(of: settings.name)
    let record = SessionRecord(mesh: mesh, monitor: monitor)
    return switch settings.target {
    case .postgres(let target):
        PostgresSource(
            target, source: settings, identity: identity, mesh: mesh, monitor: monitor,
            databases: databases)
    case .nats(let target, let subject, let consumer):
        NATSSource(target, subject: subject, consumer: consumer ?? client, record: record)
    case .rabbitmq(let target, let queue): RabbitMQSource(target, queue: queue, client: client)
    case .mqtt(let target, let subscription):
        MQTTSource(
            MQTTClient(target, defaultID: client), subscription: subscription, record: record,
            monitor: monitor)
    case .kafka(let target, let topics, let group):
        KafkaSource(target, topics: topics, group: group ?? client)
    }
}
