// SPDX-License-Identifier: Apache-2.0

package struct RabbitMQSettings: Sendable {
    /// The limit of AMQP's short strings.
    package static let nameBytesMax = 255

    package let broker: Broker
    package let exchange: String
    /// Declared as a quorum queue if it does not exist.
    package let queue: String?
    /// Patterns that bind the queue to the exchange.
    package let bindings: [String]
    /// Whether a sink publishes an event before the broker has confirmed the previous event of the
    /// same scope (a namespace, or one site's part of it).
    package let isPipelined: Bool

    init(_ section: inout Section, isSink: Bool = false) throws {
        isPipelined = try isSink && section.flag("pipeline")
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
