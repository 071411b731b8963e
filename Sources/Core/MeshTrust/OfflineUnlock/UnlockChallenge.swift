// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// The digits that a locked, offline server displays to identify its `KeySlot`. A server that
/// escrows the storage key derives the unlock code from them, and someone on site types it in.
package struct UnlockChallenge: Equatable, Sendable, CustomStringConvertible {
    package static let nonceByteCount: Int = 4
    static let byteCount: Int = 6

    /// The nonce, followed by a tag that ties it to one server and key.
    let bytes: [UInt8]

    init(nonce: [UInt8], key: Bytes32, node: NodeID) {
        let tag: [UInt8] = Self.derive("challenge", nonce: nonce, key: key, node: node)
        bytes = Array((nonce + tag).prefix(Self.byteCount))
    }

    init(from reader: inout WireReader) throws(WireError) {
        bytes = try reader.take(Self.byteCount)
    }

    package init(parsing text: String) throws(DigitGroups.Typo) {
        bytes = try DigitGroups.challenge.parse(text)
    }

    /// Three groups of digits.
    package var description: String { DigitGroups.challenge.format(bytes) }

    /// Whether the challenge was made by that server, with that storage key.
    package func belongs(to node: NodeID, key: Bytes32) -> Bool {
        self == UnlockChallenge(nonce: nonce, key: key, node: node)
    }

    package func code(of node: NodeID, key: Bytes32) -> UnlockCode {
        UnlockCode(bytes: Self.derive("code", nonce: nonce, key: key, node: node))
    }

    private var nonce: [UInt8] { Array(bytes.prefix(Self.nonceByteCount)) }

    private static func derive(_ label: String, nonce: [UInt8], key: Bytes32, node: NodeID)
        -> [UInt8]
    {
        let secret: Bytes32 = Blake2b.derive(key, id: 1, context: "MESH1ulk")
        return Blake2b.keyed(Array(label.utf8) + node.array + nonce, key: secret.array, count: 16)
    }
}

/// The 128-bit secret that opens one key slot.
package struct UnlockCode: Sendable {
    let bytes: [UInt8]

    fileprivate init(bytes: [UInt8]) { self.bytes = bytes }

    package init(parsing text: String) throws(DigitGroups.Typo) {
        bytes = try DigitGroups.code.parse(text)
    }

    /// Eight groups of digits.
    package var digits: String { DigitGroups.code.format(bytes) }
}
