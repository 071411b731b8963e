// SPDX-License-Identifier: Apache-2.0

/// Encodes the MQTT 5.0 packets that a QoS 1 client sends.
package enum MQTTRequest {
    package static let ping: [UInt8] = [0xC0, 0]
    package static let disconnect: [UInt8] = [0xE0, 0]

    /// - Parameter receiveMaximum: for a subscriber, the most unacknowledged messages. Its
    ///   session never expires. Nil for a publisher, which starts a clean session.
    package static func connect(
        clientID: String, username: String?, password: String?, keepAliveSeconds: UInt16,
        receiveMaximum: UInt16?
    ) -> [UInt8] {
        let flags: UInt8 =
            (username == nil ? 0 : 0x80) | (password == nil ? 0 : 0x40)
            | (receiveMaximum == nil ? 0x02 : 0)
        // Session Expiry Interval and Receive Maximum.
        let properties = receiveMaximum.map { [0x11, 0xFF, 0xFF, 0xFF, 0xFF, 0x21] + integer($0) }
        let head = string("MQTT") + [5, flags] + integer(keepAliveSeconds)
        let payload = [clientID, username, password].compactMap(\.self).flatMap(string)
        return [0x10] + prefixed(head + prefixed(properties ?? []) + payload)
    }

    package static func publish(
        _ body: [UInt8], topic: String, id: UInt16, contentType: String, retains: Bool
    ) -> [UInt8] {
        let head = string(topic) + integer(id) + prefixed([0x03] + string(contentType))
        return [retains ? 0x33 : 0x32] + prefixed(head + body)
    }

    /// Subscribes at QoS 1. Retained messages are sent only if the subscription is new.
    package static func subscribe(to filters: [String], id: UInt16) -> [UInt8] {
        [0x82] + prefixed(integer(id) + [0] + filters.flatMap { string($0) + [0x11] })
    }

    package static func acknowledge(_ id: UInt16) -> [UInt8] { [0x40, 2] + integer(id) }

    private static func integer(_ value: UInt16) -> [UInt8] {
        [UInt8(value >> 8), UInt8(value & 0xFF)]
    }

    /// Configuration values and keys are far shorter than the 65,535 bytes that fit.
    private static func string(_ text: String) -> [UInt8] {
        integer(UInt16(clamping: text.utf8.count)) + text.utf8.prefix(Int(UInt16.max))
    }

    /// Puts the length before the bytes, as a variable byte integer.
    private static func prefixed(_ bytes: [UInt8]) -> [UInt8] {
        var (length, rest) = ([UInt8](), bytes.count)
        repeat {
            length.append(UInt8(rest & 0x7F) | (rest > 0x7F ? 0x80 : 0))
            rest >>= 7
        } while rest > 0
        return length + bytes
    }
}
