// SPDX-License-Identifier: Apache-2.0

/// A packet that a QoS 1 client receives.
package enum MQTTPacket: Sendable {
    case connected(MQTTReason, MQTTLimits, hasSession: Bool)
    /// The id is nil at QoS 0, which is not acknowledged.
    case message(Message, id: UInt16?, isRetained: Bool)
    case published(id: UInt16, MQTTReason)
    case subscribed([MQTTReason])
    case unsubscribed
    case pong
    case disconnected(MQTTReason)

    /// - Parameter omitted: how many bytes at the end of the packet were not kept.
    init(type: UInt8, bytes: [UInt8], omitted: Int, version: MQTTVersion) throws(BridgeError) {
        var reader = MQTTReader(rest: bytes[...])
        switch type >> 4 {
        case 2:  // CONNACK
            let flags = try reader.integer(bytes: 1)
            let reason = MQTTReason(code: UInt8(try reader.integer(bytes: 1)))
            // A broker without MQTT 5 refuses in the older format, which has no properties.
            let properties = reader.rest.isEmpty ? MQTTProperties() : try reader.properties(version)
            self = .connected(reason, MQTTLimits(properties), hasSession: flags & 1 == 1)
        case 3:  // PUBLISH. Bit 0 of `type` is the retain flag, and bits 1 and 2 are the QoS.
            let topic = try reader.string()
            let id = type & 0x06 == 0 ? nil : UInt16(try reader.integer(bytes: 2))
            let properties = try reader.properties(version)
            var message = Message(topic: topic, body: reader.rest)
            message.byteCount += omitted
            message.contentType = properties.contentType
            message.headers = properties.user
            self = .message(message, id: id, isRetained: type & 1 == 1)
        case 4:  // PUBACK
            let id = UInt16(try reader.integer(bytes: 2))
            self = .published(id: id, MQTTReason(code: reader.rest.first ?? 0))
        case 9:  // SUBACK
            _ = try reader.integer(bytes: 2)
            _ = try reader.properties(version)
            self = .subscribed(reader.rest.map(MQTTReason.init))
        case 11: self = .unsubscribed
        case 13: self = .pong
        case 14: self = .disconnected(MQTTReason(code: reader.rest.first ?? 0))
        default: throw BridgeError("the broker sent an unexpected MQTT packet of type \(type >> 4)")
        }
    }
}

/// The limits that a broker announces in its CONNACK. The numbers are MQTT 5 property identifiers.
package struct MQTTLimits: Sendable {
    package let receiveMaximum: Int
    package let packetBytesMax: Int
    package let supportsQoS1: Bool
    package let supportsRetain: Bool
    package let keepAliveSeconds: Int?
    /// Nil if the broker accepts the requested time.
    package let sessionExpirySeconds: Int?

    init(_ properties: MQTTProperties) {
        receiveMaximum = max(1, properties.integers[0x21] ?? 65_535)
        packetBytesMax = properties.integers[0x27] ?? .max
        supportsQoS1 = properties.integers[0x24] != 0
        keepAliveSeconds = properties.integers[0x13]
        supportsRetain = properties.integers[0x25] != 0
        sessionExpirySeconds = properties.integers[0x11]
    }
}

/// A reason code (MQTT 5.0, §2.4), or the return code of an MQTT 3.1.1 CONNACK.
package struct MQTTReason: Equatable, CustomStringConvertible, Sendable {
    private static let names: [UInt8: String] = [
        0x01: "the broker lacks this MQTT version; set 'version'", 0x02: "invalid client id",
        0x03: "server unavailable", 0x04: "wrong user name or password", 0x05: "not authorized",
        0x80: "unspecified error", 0x84: "the broker lacks this MQTT version; set 'version'",
        0x85: "invalid client id", 0x86: "wrong user name or password", 0x87: "not authorized",
        0x88: "server unavailable", 0x89: "server busy", 0x8B: "server shutting down",
        0x8D: "keep-alive timeout", 0x8E: "another client took over the session",
        0x8F: "invalid topic filter", 0x90: "invalid topic name", 0x95: "packet too large",
        0x97: "quota exceeded", 0x99: "invalid payload format", 0x9A: "retain is not supported",
    ]

    package let code: UInt8

    package var isError: Bool { code >= 0x80 }
    /// Whether a publication failed because of its topic or payload.
    package var refusesMessage: Bool { [0x87, 0x90, 0x95, 0x99].contains(code) }
    package var isTakeover: Bool { code == 0x8E }

    /// What the code means in a PUBACK.
    package var outcome: DeliveryOutcome {
        guard isError else { return .confirmed }
        return refusesMessage ? .refused("MQTT: \(self)") : .deferred("MQTT: \(self)")
    }

    package var description: String {
        Self.names[code] ?? "reason code 0x\(String(code, radix: 16))"
    }
}
