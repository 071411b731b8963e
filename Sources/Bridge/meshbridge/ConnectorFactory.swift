// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore

func makeSink(_ settings: SinkSettings, identity: BridgeIdentity) -> any Sink {
    let encoder = CloudEventEncoder(identity)
    let client = identity.clientName(of: settings.name)
    // Without the bridge's name, so that a standby or a replacement finds the same progress.
    let owner = "\(identity.site)/\(settings.name)"
    return switch settings.target {
    case .postgres(let target):
        PostgresSink(target, namespaces: settings.filter.namespaces, owner: owner)
    case .webhook(let target): WebhookSink(target, encoder: encoder)
    case .nats(let target, let subject):
        NATSSink(target, subject: subject, owner: owner, encoder: encoder)
    case .rabbitmq(let target, let key):
        RabbitMQSink(target, routingKey: key, client: client, encoder: encoder)
    case .mqtt(let broker, let topic, let retains):
        MQTTSink(broker, topic: topic, retains: retains, clientID: client, encoder: encoder)
    case .kafka(let target, let topic):
        KafkaSink(target, topic: topic, namespaces: settings.filter.namespaces, encoder: encoder)
    }
}

func makeSource(_ settings: SourceSettings, identity: BridgeIdentity) -> any Source {
    let client = identity.clientName(of: settings.name)
    return switch settings.target {
    case .nats(let target, let subject, let consumer):
        NATSSource(target, subject: subject, consumer: consumer ?? client)
    case .rabbitmq(let target, let queue): RabbitMQSource(target, queue: queue, client: client)
    case .mqtt(let broker, let topics, let id):
        MQTTSource(broker, topics: topics, clientID: id ?? client)
    case .kafka(let target, let topics, let group):
        KafkaSource(target, topics: topics, group: group ?? client)
    }
}
