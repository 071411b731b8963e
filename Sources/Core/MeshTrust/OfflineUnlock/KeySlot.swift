// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// A server's storage key, encrypted under a one-time code. If the server cannot reach a peer that
/// escrows the key, someone on site types the code instead. See the article `OfflineUnlock`.
package struct KeySlot: Sendable {
    private static let version: UInt8 = 1
    private static let checksumByteCount: Int = 16

    /// What a server that escrows the key needs to derive the code.
    package let challenge: UnlockChallenge
    private let keyID: Digest
    private let box: [UInt8]

    /// - Parameter nonce: `UnlockChallenge.nonceByteCount` fresh random bytes.
    package init(key: Bytes32, node: NodeID, nonce: [UInt8]) {
        challenge = UnlockChallenge(nonce: nonce, key: key, node: node)
        keyID = StorageCipher.keyID(of: key)
        box = Self.cipher(challenge.code(of: node, key: key), keyID: keyID, for: challenge).encrypt(
            key.array)
    }

    /// Reads a slot, and refuses one that is corrupt or holds another key.
    package init(decoding bytes: [UInt8], keyID: Digest) throws(WireError) {
        var reader = WireReader(bytes)
        guard try reader.u8() == Self.version else { throw .invalid("version") }
        self.keyID = keyID
        challenge = try UnlockChallenge(from: &reader)
        box = try reader.take(32 + StorageCipher.overhead)
        guard bytes == encoded else { throw .invalid("checksum") }
    }

    package var encoded: [UInt8] {
        let body: [UInt8] = [Self.version] + challenge.bytes + box
        return body + Blake2b.keyed(body, key: keyID.array, count: Self.checksumByteCount)
    }

    /// Returns the storage key, or nil for any code but this slot's.
    package func open(with code: UnlockCode) -> Bytes32? {
        guard let bytes: [UInt8] = Self.cipher(code, keyID: keyID, for: challenge).decrypt(box),
            let key = Bytes32(bytes), StorageCipher.keyID(of: key) == keyID
        else { return nil }
        return key
    }

    private static func cipher(_ code: UnlockCode, keyID: Digest, for challenge: UnlockChallenge)
        -> StorageCipher
    {
        let context: [UInt8] = Array("MESH1 slot".utf8) + keyID.array + challenge.bytes
        guard let key = Bytes32(Blake2b.keyed(context, key: code.bytes, count: 32)) else {
            preconditionFailure("the hash has 32 bytes")
        }
        return StorageCipher(key)
    }
}
