// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshSQL
internal import MeshStore

/// Encrypts the bytes of records at rest. Without a cipher, it passes them through.
///
/// A row's log, sequence number, key and hash stay in plaintext, because lookups need them.
struct RowSeal: Sendable {
    private let seal: StorageSeal?

    init(_ seal: StorageSeal?) { self.seal = seal }

    /// Throws unless the database uses this encryption key. With another, every row looks corrupt.
    func match(_ pool: DatabasePool, _ path: String) throws {
        let known = try pool.look { try Meta.get($0, "seal") }
        if known == seal?.name.array { return }
        // If the stored key ID is missing or corrupt, try to decrypt some rows.
        let some = try pool.look {
            try $0.rows("SELECT bytes FROM record LIMIT 64") { $0.bytes(0) }
        }
        guard known == nil, let seal, some.isEmpty || some.contains(where: { seal.open($0) != nil })
        else {
            throw StoreError.unusable("the records in \(path) are encrypted with a different key")
        }
        try pool.change { try Meta.set($0, "seal", value: seal.name.array) }
    }

    func stored(_ bytes: [UInt8]) -> [UInt8] { seal?.seal(bytes) ?? bytes }

    /// Returns no bytes for a corrupt ciphertext, so that the row fails verification.
    func opened(_ bytes: [UInt8]) -> [UInt8] {
        guard let seal else { return bytes }
        return seal.open(bytes) ?? []
    }

    func storedByteCount(_ count: Int) -> Int { seal == nil ? count : count + StorageSeal.overhead }
}
