// SPDX-License-Identifier: Apache-2.0

internal import CSodium
package import MeshCore

/// BLAKE2b-256 of input that arrives in pieces.
package final class RunningHash {
    private let state = UnsafeMutableRawPointer.allocate(
        byteCount: crypto_generichash_statebytes(), alignment: 64)

    package init() { crypto_generichash_init(OpaquePointer(state), nil, 0, 32) }

    deinit { state.deallocate() }

    package func update(_ bytes: ArraySlice<UInt8>) {
        bytes.withUnsafeBufferPointer {
            _ = crypto_generichash_update(OpaquePointer(state), $0.baseAddress, UInt64($0.count))
        }
    }

    /// The hash of all input. Call it once.
    package func finish() -> Digest {
        Digest(filling: { crypto_generichash_final(OpaquePointer(state), $0, 32) })
    }
}

/// One direction of libsodium's `crypto_secretstream_xchacha20poly1305`: a sequence of encrypted
/// messages that cannot be changed, reordered or truncated without detection.
package struct SecretStream {
    package static let keyByteCount = 32
    /// The length of the header that precedes the messages.
    package static let headerByteCount = 24
    /// The bytes that encryption adds to a message.
    package static let overhead = 17
    private static let finalTag = crypto_secretstream_xchacha20poly1305_tag_final()

    private var state = crypto_secretstream_xchacha20poly1305_state()
    /// The public header, which decryption needs besides the key.
    package private(set) var header = [UInt8](repeating: 0, count: Self.headerByteCount)

    /// Starts to encrypt under a new random key, which is stored in `key`.
    package init(generating key: inout [UInt8]) {
        key = Sodium.random(Self.keyByteCount)
        crypto_secretstream_xchacha20poly1305_init_push(&state, &header, key)
    }

    /// Starts to decrypt; nil if the key or the header has the wrong length.
    package init?(key: [UInt8], header: [UInt8]) {
        guard key.count == Self.keyByteCount, header.count == Self.headerByteCount else {
            return nil
        }
        self.header = header
        crypto_secretstream_xchacha20poly1305_init_pull(&state, header, key)
    }

    package mutating func encrypt(_ message: [UInt8], isFinal: Bool) -> [UInt8] {
        var box = [UInt8](repeating: 0, count: message.count + Self.overhead)
        crypto_secretstream_xchacha20poly1305_push(
            &state, &box, nil, message, UInt64(message.count), nil, 0, isFinal ? Self.finalTag : 0)
        return box
    }

    /// Decrypts the next message; nil if it fails authentication.
    package mutating func decrypt(_ box: [UInt8]) -> (message: [UInt8], isFinal: Bool)? {
        guard box.count >= Self.overhead else { return nil }
        var message = [UInt8](repeating: 0, count: box.count - Self.overhead)
        var tag: UInt8 = 0
        let code = crypto_secretstream_xchacha20poly1305_pull(
            &state, &message, nil, &tag, box, UInt64(box.count), nil, 0)
        return code == 0 ? (message, tag == Self.finalTag) : nil
    }
}
