// SPDX-License-Identifier: Apache-2.0

/// Where a sink delivers.
package enum SinkTarget: Sendable {
    case postgres(PostgresSettings)
    case webhook(WebhookSettings)
    case nats(NATSSettings, subject: Route)
    case rabbitmq(RabbitMQSettings, routingKey: Route)
    case mqtt(MQTTSettings, MQTTPublishing)
    case kafka(KafkaSettings, topic: Route)

    init(_ section: inout Section, type: String) throws {
        func route(_ name: String, _ syntax: Route.Syntax, default text: String) throws -> Route {
            try section.required(name, default: text) { try Route($0, syntax: syntax) }
        }
        switch type {
        case "postgres": self = .postgres(try PostgresSettings(&section))
        case "webhook": self = .webhook(try WebhookSettings(&section))
        case "nats":
            let subject = try route("subject", .dotted, default: "holdfast.{namespace}.{site}")
            self = .nats(try NATSSettings(&section), subject: subject)
        case "rabbitmq":
            let key = try route("routing_key", .dotted, default: "holdfast.{namespace}.{site}")
            self = .rabbitmq(try RabbitMQSettings(&section, isSink: true), routingKey: key)
        case "mqtt":
            let topic = try route("topic", .slashed, default: "holdfast/{namespace}/{site}/{key}")
            self = .mqtt(try MQTTSettings(&section), try MQTTPublishing(&section, topic: topic))
        case "kafka":
            let topic = try route("topic", .kafka, default: "holdfast.{namespace}")
            self = .kafka(try KafkaSettings(&section, isSink: true), topic: topic)
        default:
            throw section.failure(
                "type", "must be one of postgres, webhook, nats, rabbitmq, mqtt, kafka")
        }
    }

    var broker: Broker? {
        switch self {
        case .postgres, .webhook: nil
        case .nats(let settings, _): settings.broker
        case .rabbitmq(let settings, _): settings.broker
        case .mqtt(let settings, _): settings.broker
        case .kafka(let settings, _): settings.broker
        }
    }
}

/// Where a source reads. If `consumer` or `group` is nil, the bridge derives a name.
package enum SourceTarget: Sendable {
    case postgres(PostgresSourceSettings)
    case nats(NATSSettings, subject: String?, consumer: String?)
    case rabbitmq(RabbitMQSettings, queue: String)
    case mqtt(MQTTSettings, MQTTSubscription)
    case kafka(KafkaSettings, topics: [String], group: String?)

    init(_ section: inout Section, type: String) throws {
        switch type {
        case "nats":
            self = .nats(
                try NATSSettings(&section), subject: try section.text("subject"),
                consumer: try section.optional("consumer", parse: NATSSettings.name))
        case "rabbitmq":
            let settings = try RabbitMQSettings(&section)
            guard let queue = settings.queue else { throw section.failure("queue", "is required") }
            self = .rabbitmq(settings, queue: queue)
        case "mqtt":
            let settings = try MQTTSettings(&section)
            self = .mqtt(settings, try MQTTSubscription(&section, version: settings.version))
        case "kafka":
            self = .kafka(
                try KafkaSettings(&section), topics: try section.requiredList("topic"),
                group: try section.text("group"))
        case "postgres": self = .postgres(try PostgresSourceSettings(&section))
        default:
            throw section.failure("type", "must be one of postgres, nats, rabbitmq, mqtt, kafka")
        }
    }

    var broker: Broker? {
        switch self {
        case .postgres: nil
        case .nats(let settings, _, _): settings.broker
        case .rabbitmq(let settings, _): settings.broker
        case .mqtt(let settings, _): settings.broker
        case .kafka(let settings, _, _): settings.broker
        }
    }
}
