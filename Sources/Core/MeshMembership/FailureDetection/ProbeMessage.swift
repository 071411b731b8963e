// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// The payload of a datagram of the SWIM failure detector.
package struct ProbeMessage: Hashable, Sendable {
    package enum Kind: UInt8, Sendable {
        /// Requests an ack, if the receiver is the target.
        case ping = 1
        /// Asks the receiver to ping the target and relay the result.
        case pingRequest = 2
        case ack = 3
        /// The relay is alive, but has no response from the target (Lifeguard).
        case nack = 4
    }

    package let kind: Kind
    /// Matches a response to its request.
    package let sequence: UInt32
    package let target: ShortID
    package var rumours: [Rumour]

    package init(_ kind: Kind, _ sequence: UInt32, target: ShortID, rumours: [Rumour] = []) {
        self.kind = kind
        self.sequence = sequence
        self.target = target
        self.rumours = rumours
    }

    /// The encoded size without rumours.
    static let fixedByteCount = 14

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.u8(kind.rawValue)
        writer.u32(sequence)
        writer.u64(target)
        Rumour.encode(rumours, to: &writer)
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        guard let kind = Kind(rawValue: try reader.u8()) else { throw .invalid("kind") }
        self.kind = kind
        sequence = try reader.u32()
        target = try reader.u64()
        rumours = try Rumour.decode(from: &reader)
        try reader.finish()
    }
}
