// SPDX-License-Identifier: Apache-2.0

package struct KafkaSettings: Sendable {
    /// Users cannot set these properties, because the delivery guarantee depends on them.
    private static let reserved = [
        "acks", "request.required.acks", "enable.idempotence", "enable.auto.commit",
        "enable.auto.offset.store", "delivery.report.only.error", "transactional.id",
    ]

    package let broker: Broker
    /// Further librdkafka properties.
    package private(set) var options: [(name: String, value: String)]
    /// Whether a sink sends a Kafka tombstone (a null value) after each deletion and erasure.
    package let sendsTombstones: Bool

    package func option(_ name: String) -> String? { options.last { $0.name == name }?.value }

    package func removingOption(_ name: String) -> Self {
        var copy = self
        copy.options.removeAll { $0.name == name }
        return copy
    }

    init(_ section: inout Section, isSink: Bool = false) throws {
        sendsTombstones = try isSink && section.flag("tombstones")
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
