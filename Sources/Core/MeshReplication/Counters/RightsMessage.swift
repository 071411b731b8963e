// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Asks a server to give some of what it may take from a counter. Layout: the article
/// `CounterFormat`. The answer is a record of the counter.
package struct RightsMessage: Hashable, Sendable {
    /// Where the counter lives.
    package let scope: Scope
    /// The counter.
    package let key: RecordKey
    /// How much is lacking; more than 0.
    package let amount: Int64

    /// Asks.
    package init(_ scope: Scope, _ key: RecordKey, amount: Int64) {
        (self.scope, self.key, self.amount) = (scope, key, amount)
    }

    /// The fields in order.
    package var encoded: [UInt8] {
        var writer = WireWriter(reserving: 128)
        writer.scope(scope)
        writer.medium(key.utf8)
        writer.varint(UInt64(amount))
        return writer.bytes
    }

    /// Decodes exactly one.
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

/// A neighbour asks for rights to take from a counter.
package struct RightsWish: Hashable, Sendable {
    /// How much, and of what.
    package let message: RightsMessage
    /// Who is to get them.
    package let receiver: NodeID

    /// Names a wish.
    package init(_ message: RightsMessage, for receiver: NodeID) {
        (self.message, self.receiver) = (message, receiver)
    }
}
