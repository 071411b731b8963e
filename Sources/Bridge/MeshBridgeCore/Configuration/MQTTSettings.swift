// SPDX-License-Identifier: Apache-2.0

package struct MQTTSettings: Sendable {
    package let broker: Broker
    package let version: MQTTVersion
    /// If this is nil, `BridgeIdentity.clientName` provides the id.
    package let clientID: String?

    init(_ section: inout Section) throws {
        broker = try Broker(&section, schemes: .mqtt)
        version = try section.choice(
            "version", of: ["5": .v5, "5.0": .v5, "3.1.1": .v311], default: "5")
        clientID = try section.text("client_id")
        let credentials = broker.credentials
        if version == .v311, credentials.passwordFile != nil, credentials.username == nil {
            throw section.failure("password_file", "needs a username in MQTT 3.1.1")
        }
    }
}

package struct MQTTPublishing: Sendable {
    package let topic: Route
    package let retains: Bool
    package let window: SendWindow
    private let topicBytesMax: Int
    private let topicLevelsMax: Int
    private let packetBytesMax: Int

    init(_ section: inout Section, topic: Route) throws {
        self.topic = topic
        retains = try section.flag("retain")
        window = try section.flag("pipeline") ? .batch : .onePerScope
        topicBytesMax = try section.integer("max_topic_bytes", in: 1...65_535, default: 65_535)
        topicLevelsMax = try section.integer("max_topic_levels", in: 1...65_535, default: 65_535)
        packetBytesMax = try section.integer("max_packet_bytes", in: 1...1 << 28, default: 1 << 28)
        if let reason = refusal(topic: topic.template.render { _ in "_" }) {
            throw section.failure("topic", reason)
        }
    }

    /// Why a packet exceeds the configured or announced limits; nil if it fits.
    package func refusal(topic: String, packetBytes: Int, limits: MQTTLimits) -> String? {
        guard packetBytes <= min(packetBytesMax, limits.packetBytesMax) else {
            return "\(packetBytes) bytes exceed the broker's packet size limit"
        }
        return refusal(topic: topic)
    }

    private func refusal(topic: String) -> String? {
        if topic.utf8.count > topicBytesMax {
            return "the topic has \(topic.utf8.count) bytes; max_topic_bytes is \(topicBytesMax)"
        }
        let levels = topic.utf8.count { $0 == UInt8(ascii: "/") } + 1
        guard levels > topicLevelsMax else { return nil }
        return "the topic has \(levels) levels; max_topic_levels is \(topicLevelsMax)"
    }
}

package struct MQTTSubscription: Sendable {
    package let filters: [String]
    /// The maximum means that the session never expires.
    package let expirySeconds: UInt32

    init(_ section: inout Section, version: MQTTVersion) throws {
        filters = try section.requiredList("topic")
        let (name, never) = ("session_expiry_seconds", Int(UInt32.max))
        expirySeconds = UInt32(try section.integer(name, in: 1...never, default: never))
        guard version == .v5 || expirySeconds == .max else {
            throw section.failure(name, "needs MQTT 5")
        }
    }
}
