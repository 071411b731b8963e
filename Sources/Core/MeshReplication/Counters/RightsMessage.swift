// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Asks a server to transfer some of its rights to decrement a bounded counter.
///
/// The response is a new record of the counter. The article `CounterFormat` has the layout.
package struct RightsMessage: Hashable, Sendable {
    package let scope: Scope
    package let key: RecordKey
    /// How many rights the requester lacks, at least 1.
    package let amount: Int64

    package init(_ scope: Scope, _ key: RecordKey, amount: Int64) {
        (self.scope, self.key, self.amount) = (scope, key, amount)
    }

    package var encoded: [UInt8] {
        var writer = WireWriter(reserving: 128)
        writer.scope(scope)
        writer.medium(key.utf8)
        writer.varint(UInt64(amount))
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        scope = try reader.scope()
        let text = try reader.medium("key", limit: RecordKey.byteCountMax)
        do { key = try RecordKey(validating: text) } catch { throw .invalid("key") }
        let amount = try reader.varint()
        guard (1...UInt64(CounterSpecification.amountMax)).contains(amount) else {
            throw .invalid("amount")
        }
        self.amount = Int64(clamping: amount)
        try reader.finish()
    }
}

/// A relayed request, for when the `holder` of rights has no link to the `receiver` who needs them.
package struct RoutedRightsMessage: Hashable, Sendable {
    package static let hopsMax: UInt8 = 8

    /// The `CounterCell.Transfer.shortID` of the server that is asked.
    package let holder: UInt64
    package let receiver: NodeID
    /// Identifies copies of the request that took different paths.
    package let number: UInt64
    package var hops: UInt8 = 0
    package let message: RightsMessage

    package init(_ message: RightsMessage, holder: UInt64, receiver: NodeID, number: UInt64) {
        (self.message, self.holder) = (message, holder)
        (self.receiver, self.number) = (receiver, number)
    }

    package var encoded: [UInt8] {
        var writer = WireWriter(reserving: 192)
        writer.u64(holder)
        writer.append(receiver)
        writer.u64(number)
        writer.u8(hops)
        return writer.bytes + message.encoded
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        holder = try reader.u64()
        receiver = try reader.bytes32()
        number = try reader.u64()
        hops = try reader.u8()
        message = try RightsMessage(decoding: try reader.take(reader.left))
    }
}

/// A request for rights that this server has received.
package struct RightsRequest: Hashable, Sendable {
    package let message: RightsMessage
    package let receiver: NodeID
    /// The linked peer that the request came from, which may be the receiver.
    package let sender: NodeID

    package init(_ message: RightsMessage, for receiver: NodeID, via sender: NodeID? = nil) {
        (self.message, self.receiver, self.sender) = (message, receiver, sender ?? receiver)
    }
}
