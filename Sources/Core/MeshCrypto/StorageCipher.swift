// SPDX-License-Identifier: Apache-2.0

internal import CSodium
package import MeshCore

/// Encrypts stored data under a key that is not on the same disk, so a stolen disk is unreadable.
///
/// Each value becomes a box: the version byte 1, a random 24-byte nonce, the XChaCha20-Poly1305
/// ciphertext and a 16-byte tag. `crypto_secretstream` would not do, because rows are read and
/// deleted individually, in any order.
package final class StorageCipher: Sendable {
    private static let version: UInt8 = 1
    private static let nonceByteCount = 24
    private static let tagByteCount = 16
    /// The bytes that encryption adds to a value.
    package static let overhead = 1 + nonceByteCount + tagByteCount

    private let locked: LockedBytes
    /// Identifies the key without revealing it.
    package let keyID: Digest

    package init(_ key: Bytes32) {
        locked = LockedBytes(count: 32, isGuarded: true) { target in
            for (index, byte) in key.array.enumerated() { target[index] = byte }
        }
        keyID = Self.keyID(of: key)
    }

    package static func keyID(of key: Bytes32) -> Digest {
        Blake2b.hash(Array("MESH1 storage".utf8) + key.array)
    }

    /// The raw key, for escrow at another server.
    package var key: Bytes32 {
        locked.withBytes { Bytes32(Array(UnsafeBufferPointer(start: $0, count: 32))) } ?? .zero
    }

    package func encrypt(_ bytes: [UInt8]) -> [UInt8] {
        let nonce = Sodium.random(Self.nonceByteCount)
        let head = 1 + Self.nonceByteCount
        return [UInt8](unsafeUninitializedCapacity: bytes.count + Self.overhead) { box, count in
            box[0] = Self.version
            for (index, byte) in nonce.enumerated() { box[1 + index] = byte }
            guard let base = box.baseAddress else { preconditionFailure("the buffer is empty") }
            let code = locked.withBytes { key in
                crypto_aead_xchacha20poly1305_ietf_encrypt(
                    base + head, nil, bytes, UInt64(bytes.count), nil, 0, nil, nonce, key)
            }
            precondition(code == 0, "encryption cannot fail")
            count = bytes.count + Self.overhead
        }
    }

    /// Returns nil if the box is corrupt or was encrypted under another key.
    package func decrypt(_ box: [UInt8]) -> [UInt8]? {
        guard box.count >= Self.overhead, box.first == Self.version else { return nil }
        let head = 1 + Self.nonceByteCount
        let size = box.count - Self.overhead
        var code: CInt = -1
        let bytes = [UInt8](unsafeUninitializedCapacity: size + 1) { target, count in
            code = box.withUnsafeBufferPointer { box in
                guard let base = box.baseAddress, let target = target.baseAddress else { return -1 }
                return locked.withBytes { key in
                    crypto_aead_xchacha20poly1305_ietf_decrypt(
                        target, nil, nil, base + head, UInt64(box.count - head), nil,
                        0, base + 1, key)
                }
            }
            count = code == 0 ? size : 0
        }
        return code == 0 ? bytes : nil
    }
}
