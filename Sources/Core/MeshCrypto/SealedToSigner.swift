// SPDX-License-Identifier: Apache-2.0

internal import CSodium
internal import MeshCore

// Sealed boxes for the X25519 form of an Ed25519 key. Thormarker, "On using the same key pair for
// Ed25519 and an X25519 based KEM" (IACR ePrint 2021/509), analyses the double use.

extension VerifyingKey {
    /// Encrypts bytes that only the signing key opens; nil unless the key `isValid`.
    package func seal(_ bytes: [UInt8]) -> [UInt8]? {
        var status: Int32 = -1
        let recipient = Bytes32(filling: {
            status = crypto_sign_ed25519_pk_to_curve25519($0, id.array)
        })
        return status == 0 ? AgreementKey.seal(bytes, to: recipient) : nil
    }
}

extension SigningKey {
    /// Returns nil if the box is corrupt or for another key.
    package func open(sealed box: [UInt8]) -> [UInt8]? {
        var pair: [UInt8] = seed.array + publicKey.id.array
        defer { Sodium.wipe(&pair) }
        let secret = Bytes32(filling: { _ = crypto_sign_ed25519_sk_to_curve25519($0, pair) })
        return AgreementKey(secret: secret).open(sealed: box)
    }
}
