// SPDX-License-Identifier: Apache-2.0

/// Splits a byte stream into packets, in bounded memory.
///
/// The end of an oversized packet is skipped. Announcing a maximum packet size instead would make
/// the broker drop such a message without a trace.
package struct MQTTDecoder: Sendable {
    /// Leaves room for the topic and the properties.
    private static let bodyBytesMax = Message.bodyBytesMax + (256 << 10)

    private let version: MQTTVersion
    private var header: [UInt8] = []
    /// The bytes of the current packet that are still to come; nil within its header.
    private var remaining: Int?
    private var body: [UInt8] = []
    private var omitted = 0  // The bytes skipped at the end of an oversized packet.

    package init(_ version: MQTTVersion) { self.version = version }

    package mutating func decode(_ bytes: [UInt8]) throws(BridgeError) -> [MQTTPacket] {
        var (rest, packets) = (bytes[...], [MQTTPacket]())
        while true {
            guard let wanted = remaining else {
                guard let byte = rest.popFirst() else { return packets }
                header.append(byte)
                // A header is a type byte and 1 to 4 length bytes. The last one is below 0x80.
                if header.count == 5 || (header.count > 1 && byte < 0x80) {
                    var reader = MQTTReader(rest: header.dropFirst())
                    remaining = try reader.variableInteger()
                }
                continue
            }
            let taken = rest.prefix(wanted)
            let capacity = Self.bodyBytesMax - body.count
            body += taken.prefix(capacity)
            omitted += max(0, taken.count - capacity)
            rest = rest.dropFirst(taken.count)
            remaining = wanted - taken.count
            guard remaining == 0 else { return packets }
            packets.append(
                try MQTTPacket(type: header[0], bytes: body, omitted: omitted, version: version))
            self = MQTTDecoder(version)
        }
    }
}

struct MQTTProperties {
    var integers: [Int: Int] = [:]
    var contentType: String?
    var user: [String: String] = [:]
}

/// Reads the data types of MQTT 5.0, §1.5.
struct MQTTReader {
    private static let malformed = BridgeError("the broker sent a malformed MQTT packet")

    var rest: ArraySlice<UInt8>

    private mutating func take(_ count: Int) throws(BridgeError) -> ArraySlice<UInt8> {
        guard count <= rest.count else { throw Self.malformed }
        defer { rest = rest.dropFirst(count) }
        return rest.prefix(count)
    }

    mutating func integer(bytes: Int) throws(BridgeError) -> Int {
        try take(bytes).reduce(0) { $0 << 8 | Int($1) }
    }

    mutating func variableInteger() throws(BridgeError) -> Int {
        var value = 0
        for shift in [0, 7, 14, 21] {
            let byte = try integer(bytes: 1)
            value |= (byte & 0x7F) << shift
            if byte < 0x80 { return value }
        }
        throw Self.malformed
    }

    mutating func string() throws(BridgeError) -> String {
        String(decoding: try take(try integer(bytes: 2)), as: UTF8.self)
    }

    mutating func properties(_ version: MQTTVersion) throws(BridgeError) -> MQTTProperties {
        guard version == .v5 else { return MQTTProperties() }
        var reader = MQTTReader(rest: try take(try variableInteger()))
        var found = MQTTProperties()
        while !reader.rest.isEmpty {
            let id = try reader.variableInteger()
            // The cases group the property identifiers of MQTT 5.0 by their data type.
            switch id {
            case 0x01, 0x17, 0x19, 0x24, 0x25, 0x28...0x2A:
                found.integers[id] = try reader.integer(bytes: 1)
            case 0x13, 0x21...0x23: found.integers[id] = try reader.integer(bytes: 2)
            case 0x02, 0x11, 0x18, 0x27: found.integers[id] = try reader.integer(bytes: 4)
            case 0x0B: _ = try reader.variableInteger()
            case 0x03: found.contentType = try reader.string()
            case 0x08, 0x09, 0x12, 0x15, 0x16, 0x1A, 0x1C, 0x1F: _ = try reader.string()
            case 0x26:  // User Property
                let name = try reader.string().lowercased()
                found.user[name] = try reader.string()
            default: throw Self.malformed
            }
        }
        return found
    }
}
