// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshSQL
internal import MeshStore

/// Encrypts the bytes of records at rest. Without a cipher, it passes them through.
///
/// A row's log, sequence number, key and hash stay in plaintext, because lookups need them.
struct RowCipher: Sendable {
    private let cipher: StorageCipher?

    init(_ cipher: StorageCipher?) { self.cipher = cipher }

    /// Throws unless the database uses this encryption key. With another, every row looks corrupt.
    func verifyKey(_ pool: DatabasePool, _ path: String) throws {
        // The metadata entry "seal" holds the ID of the encryption key.
        let storedKeyID = try pool.read { try Meta.get($0, "seal") }
        if storedKeyID == cipher?.keyID.array { return }
        // If the stored key ID is missing or corrupt, try to decrypt some rows.
        let samples = try pool.read {
            try $0.rows("SELECT bytes FROM record LIMIT 64") { $0.only.bytes }
        }
        guard storedKeyID == nil, let cipher,
            samples.isEmpty || samples.contains(where: { cipher.decrypt($0) != nil })
        else {
            throw StoreError.unusable("the records in \(path) are encrypted with a different key")
        }
        try pool.write { try Meta.set($0, "seal", value: cipher.keyID.array) }
    }

    func encrypted(_ bytes: [UInt8]) -> [UInt8] { cipher?.encrypt(bytes) ?? bytes }

    /// Returns no bytes for a corrupt ciphertext, so that the row fails verification.
    func decrypted(_ bytes: [UInt8]) -> [UInt8] {
        guard let cipher else { return bytes }
        return cipher.decrypt(bytes) ?? []
    }

    func storedByteCount(_ count: Int) -> Int {
        cipher == nil ? count : count + StorageCipher.overhead
    }
}
