// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials

/// Where a sink delivers.
package enum SinkTarget: Sendable {
    case postgres(PostgresSettings)
    case webhook(Broker, secretFile: String)
    case nats(NATSSettings, subject: Route)
    case rabbitmq(RabbitMQSettings, routingKey: Route)
    case mqtt(Broker, topic: Route, retains: Bool)
    case kafka(KafkaSettings, topic: Route)

    init(_ section: inout Section, type: String) throws {
        func route(_ name: String, _ syntax: Route.Syntax, default text: String) throws -> Route {
            try section.required(name, default: text) { try Route($0, syntax: syntax) }
        }
        switch type {
        case "postgres": self = .postgres(try PostgresSettings(&section))
        case "webhook":
            let broker = try Broker(&section, schemes: .http)
            guard broker.credentials.identity == nil, broker.addresses.count == 1 else {
                throw section.failure(nil, "a webhook takes one URL and no client certificate")
            }
            guard let file = try section.file("secret_file") else {
                throw section.failure("secret_file", "is required")
            }
            self = .webhook(broker, secretFile: file)
        case "nats":
            let subject = try route("subject", .dotted, default: "holdfast.{namespace}.{site}")
            self = .nats(try NATSSettings(&section), subject: subject)
        case "rabbitmq":
            let key = try route("routing_key", .dotted, default: "holdfast.{namespace}.{site}")
            self = .rabbitmq(try RabbitMQSettings(&section), routingKey: key)
        case "mqtt":
            let topic = try route("topic", .slashed, default: "holdfast/{namespace}/{site}/{key}")
            let broker = try Broker(&section, schemes: .mqtt)
            self = .mqtt(broker, topic: topic, retains: try section.flag("retain"))
        case "kafka":
            let topic = try route("topic", .kafka, default: "holdfast.{namespace}")
            self = .kafka(try KafkaSettings(&section), topic: topic)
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
        case .mqtt(let broker, _, _): broker
        case .kafka(let settings, _): settings.broker
        }
    }
}

/// Where a source receives. The last value names its position at the broker; nil derives a name.
package enum SourceTarget: Sendable {
    case nats(NATSSettings, subject: String?, consumer: String?)
    case rabbitmq(RabbitMQSettings, queue: String)
    case mqtt(Broker, topics: [String], clientID: String?)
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
            self = .mqtt(
                try Broker(&section, schemes: .mqtt), topics: try section.requiredList("topic"),
                clientID: try section.text("client_id"))
        case "kafka":
            self = .kafka(
                try KafkaSettings(&section), topics: try section.requiredList("topic"),
                group: try section.text("group"))
        default: throw section.failure("type", "must be one of nats, rabbitmq, mqtt, kafka")
        }
    }

    var broker: Broker {
        switch self {
        case .nats(let settings, _, _): settings.broker
        case .rabbitmq(let settings, _): settings.broker
        case .mqtt(let broker, _, _): broker
        case .kafka(let settings, _, _): settings.broker
        }
    }
}

package struct PostgresSettings: Sendable {
    /// A libpq connection URI.
    package let url: String
    package let credentials: Credentials
    package let schema: String
    private let table: Template<Route.Variable>

    init(_ section: inout Section) throws {
        url = try section.required("url") { url in
            guard url.hasPrefix("postgresql://") || url.hasPrefix("postgres://") else {
                throw BridgeError("must be postgresql://USER@HOST:PORT/DATABASE")
            }
            let authority = url.drop { $0 != "/" }.dropFirst(2).prefix { $0 != "/" }
            let user = authority.contains("@") ? authority.prefix { $0 != "@" } : ""
            guard !user.contains(":"), !url.contains("password=") else {
                throw BridgeError("must not contain a password; use password_file")
            }
            return url
        }
        credentials = try Credentials(&section)
        schema = try section.text("schema") ?? "public"
        table = try section.required("table", default: "{namespace}") { text in
            let template = try Template<Route.Variable>(text)
            guard template.variables.allSatisfy({ $0 == .namespace }) else {
                throw BridgeError("can contain only the variable {namespace}")
            }
            return template
        }
    }

    package func table(for namespace: String) -> String { table.render { _ in namespace } }
}

package struct NATSSettings: Sendable {
    package let broker: Broker
    package let stream: String
    /// A `.creds` file with a JWT and its seed.
    package let credentialsFile: String?

    init(_ section: inout Section) throws {
        broker = try Broker(&section, schemes: .nats)
        stream = try section.required("stream", parse: Self.name)
        credentialsFile = try section.file("credentials_file")
    }

    static func name(_ text: String) throws -> String {
        guard Route.escape(text, syntax: .dotted) == text, !text.contains("/") else {
            throw BridgeError("can contain only letters, digits, '_' and '-'")
        }
        return text
    }
}

package struct RabbitMQSettings: Sendable {
    /// The limit of AMQP's short strings.
    package static let nameBytesMax = 255

    package let broker: Broker
    package let exchange: String
    /// Declared as a quorum queue if it does not exist.
    package let queue: String?
    /// Patterns that bind the queue to the exchange.
    package let bindings: [String]

    init(_ section: inout Section) throws {
        broker = try Broker(&section, schemes: .amqp)
        exchange = try section.text("exchange") ?? "amq.topic"
        queue = try section.text("queue")
        bindings = try section.list("binding")
        guard queue != nil || bindings.isEmpty else {
            throw section.failure("binding", "needs a queue")
        }
        let names = [exchange, queue ?? ""] + bindings
        guard names.allSatisfy({ $0.utf8.count <= Self.nameBytesMax }) else {
            throw section.failure(nil, "an AMQP name can have at most \(Self.nameBytesMax) bytes")
        }
    }
}

package struct KafkaSettings: Sendable {
    /// The properties on which the delivery guarantee depends.
    private static let reserved = [
        "acks", "request.required.acks", "enable.idempotence", "enable.auto.commit",
        "enable.auto.offset.store", "delivery.report.only.error", "transactional.id",
    ]

    package let broker: Broker
    /// Further librdkafka properties.
    package let options: [(name: String, value: String)]

    init(_ section: inout Section) throws {
        broker = try Broker(&section, schemes: .kafka)
        let options = try section.section("options") { options in
            try options.names.map { name in
                if Self.reserved.contains(name.trimmingPrefix("topic.").description) {
                    throw options.failure(name, "is set by meshbridge and cannot be changed")
                }
                if name == "sasl.password" { throw options.failure(name, "use password_file") }
                return (name: name, value: try options.required(name) { $0 })
            }
        }
        self.options = options ?? []
    }
}
