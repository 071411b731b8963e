// SPDX-License-Identifier: Apache-2.0

internal import CSodium

/// HMAC-SHA256 (RFC 2104) through libsodium, for outside formats that prescribe it.
package enum HMACSHA256 {
    /// The 32-byte tag of `message` under a key of any length.
    package static func tag(_ message: [UInt8], key: [UInt8]) -> [UInt8] {
        var state = crypto_auth_hmacsha256_state()
        var tag = [UInt8](repeating: 0, count: 32)
        crypto_auth_hmacsha256_init(&state, key, key.count)
        crypto_auth_hmacsha256_update(&state, message, UInt64(message.count))
        crypto_auth_hmacsha256_final(&state, &tag)
        return tag
    }
}
