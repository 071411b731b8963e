// SPDX-License-Identifier: Apache-2.0

/// The raw value is the protocol level of a CONNECT packet.
package enum MQTTVersion: UInt8, Sendable {
    case v311 = 4
    case v5 = 5
}

/// Encodes the packets that a QoS 1 client sends. Each starts with a byte for its type and flags.
package struct MQTTRequest: Sendable {
    /// The parameters of a persistent session. In MQTT 3.1.1 the broker chooses them.
    package typealias Session = (expirySeconds: UInt32, receiveMaximum: UInt16)

    package static let ping: [UInt8] = [0xC0, 0]
    package static let disconnect: [UInt8] = [0xE0, 0]
    /// The user property that marks the empty message with which a sink clears a topic.
    package static let erasureProperty = "holdfast-erased"

    private let version: MQTTVersion

    package init(_ version: MQTTVersion) { self.version = version }

    /// - Parameter session: nil starts a clean session.
    package func connect(
        clientID: String, username: String?, password: String?, keepAliveSeconds: UInt16,
        session: Session?
    ) -> [UInt8] {
        let flags: UInt8 =
            (username == nil ? 0 : 0x80) | (password == nil ? 0 : 0x40)
            | (session == nil ? 0x02 : 0)  // Clean Start
        var sessionProperties: [UInt8] = []
        if let session {
            sessionProperties += [0x11] + integer(session.expirySeconds)  // Session Expiry Interval
            sessionProperties += [0x21] + integer(session.receiveMaximum)  // Receive Maximum
        }
        let head = string("MQTT") + [version.rawValue, flags] + integer(keepAliveSeconds)
        let payload = [clientID, username, password].compactMap(\.self).flatMap(string)
        return [0x10] + prefixed(head + properties(sessionProperties) + payload)
    }

    package func publish(
        _ body: [UInt8], topic: String, id: UInt16, contentType: String, retains: Bool
    ) -> [UInt8] {
        // 0x03 is the property Content Type. 0x32 is PUBLISH at QoS 1, and 0x33 adds RETAIN.
        let head = string(topic) + integer(id) + properties([0x03] + string(contentType))
        return [retains ? 0x33 : 0x32] + prefixed(head + body)
    }

    /// Removes a topic's retained message (MQTT 5.0, §3.3.1.3).
    package func clear(topic: String, id: UInt16) -> [UInt8] {
        let userProperty: [UInt8] = [0x26] + string(Self.erasureProperty) + string("true")
        return [0x33] + prefixed(string(topic) + integer(id) + properties(userProperty))
    }

    /// Subscribes at QoS 1. In MQTT 5, retained messages are sent only if the subscription is new.
    package func subscribe(to filters: [String], id: UInt16) -> [UInt8] {
        let options: [UInt8] = [version == .v5 ? 0x11 : 0x01]
        let payload = filters.flatMap { string($0) + options }
        return [0x82] + prefixed(integer(id) + properties([]) + payload)
    }

    package func unsubscribe(from filter: String, id: UInt16) -> [UInt8] {
        [0xA2] + prefixed(integer(id) + properties([]) + string(filter))
    }

    package func acknowledge(_ id: UInt16) -> [UInt8] { [0x40, 2] + integer(id) }

    private func properties(_ bytes: [UInt8]) -> [UInt8] { version == .v5 ? prefixed(bytes) : [] }

    private func integer(_ value: some FixedWidthInteger) -> [UInt8] {
        stride(from: value.bitWidth - 8, through: 0, by: -8).map {
            UInt8(truncatingIfNeeded: value >> $0)
        }
    }

    /// Configuration values and keys are far shorter than the 65,535 bytes that fit.
    private func string(_ text: String) -> [UInt8] {
        integer(UInt16(clamping: text.utf8.count)) + text.utf8.prefix(Int(UInt16.max))
    }

    /// Puts the length before the bytes, as a variable byte integer.
    private func prefixed(_ bytes: [UInt8]) -> [UInt8] {
        var (length, rest) = ([UInt8](), bytes.count)
        repeat {
            length.append(UInt8(rest & 0x7F) | (rest > 0x7F ? 0x80 : 0))
            rest >>= 7
        } while rest > 0
        return length + bytes
    }
}
