// SPDX-License-Identifier: Apache-2.0

internal import CSodium
import MeshCore
import MeshCrypto
internal import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// Ed25519 libraries disagree about edge cases of a signature (R, S). All nodes must refuse the
/// same ones, or they would store different records.
@Suite struct `Strict signature verification` {
    @Test func `passes the known-answer tests on this machine`() throws { try Sodium.start() }

    @Test func `refuses a signature whose S has the group order added`() throws {
        try Sodium.start()
        let key = TestMesh.key(1, 1)
        var bytes = key.sign([1, 2, 3]).bytes
        let order: [UInt8] = [
            0xed, 0xd3, 0xf5, 0x5c, 0x1a, 0x63, 0x12, 0x58, 0xd6, 0x9c, 0xf7, 0xa2, 0xde, 0xf9,
            0xde,
            0x14, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x10,
        ]
        var carry: UInt16 = 0
        for index in 0..<32 {
            carry += UInt16(bytes[32 + index]) + UInt16(order[index])
            bytes[32 + index] = UInt8(truncatingIfNeeded: carry)
            carry >>= 8
        }
        let signature = try #require(Signature(bytes))
        #expect(!key.publicKey.verify(signature, over: [1, 2, 3]))
    }

    @Test func `refuses a signature whose R is of small order`() throws {
        let key = TestMesh.key(1, 1)
        var bytes = key.sign([1]).bytes
        bytes.replaceSubrange(0..<32, with: [1] + [UInt8](repeating: 0, count: 31))
        #expect(!key.publicKey.verify(try #require(Signature(bytes)), over: [1]))
    }

    @Test func `refuses a key or R with a small-order component, on which libsodium versions vary`()
        throws
    {
        func adding(order8 point: [UInt8]) throws -> [UInt8] {
            let torsion = try #require(
                Hex.decode("c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a"))
            var sum = [UInt8](repeating: 0, count: 32)
            #expect(crypto_core_ed25519_add(&sum, point, torsion) == 0)
            return sum
        }
        let key = TestMesh.key(1, 1)
        let mixed = try #require(Bytes32(try adding(order8: key.publicKey.id.array)))
        #expect(key.publicKey.isValid)
        #expect(!VerifyingKey(mixed).isValid)
        let bytes = key.sign([1]).bytes
        let torsion = try adding(order8: Array(bytes.prefix(32))) + bytes.suffix(32)
        #expect(!key.publicKey.verify(try #require(Signature(torsion)), over: [1]))
    }

    /// The signer added the point of order 2 to R before computing S. The vector comes from an
    /// independent implementation, which matches libsodium for the unmodified signature.
    @Test func `refuses a signature that satisfies only the cofactored equation`() throws {
        let seed = try #require(Bytes32((0..<32).map { UInt8($0) }))
        let key = SigningKey(seed: seed)
        #expect(
            Hex.encode(key.sign([1, 2, 3]).bytes)
                == "3a36b413b5ab3ab4b61d4ae0c1186a557ab72f04b057eae3cb7a51852074724080e2bbfe1654fc8885a854b9e8df1a886b6a19a20db70d362ecda1891b50ac0a"
        )
        let bytes = try #require(
            Hex.decode(
                "b3c94bec4a54c54b49e2b51f3ee795aa8548d0fb4fa8151c3485ae7adf8b8dbf991864b38bcd6b735d5b4b32a87b879421afceb0439069c8fe0355701361ef08"
            ))
        #expect(!key.publicKey.verify(try #require(Signature(bytes)), over: [1, 2, 3]))
    }

    @Test func `binds a signature to its purpose and its mesh`() throws {
        let key = TestMesh.key(1, 1)
        let (mesh, other): (MeshID, MeshID) = (TestMesh.bytes(9, 1), TestMesh.bytes(9, 2))
        let signature = key.sign([1, 2], for: .commit, in: mesh)
        #expect(key.publicKey.verify(signature, of: [1, 2], for: .commit, in: mesh))
        #expect(!key.publicKey.verify(signature, of: [1, 2], for: .commit, in: other))
        #expect(!key.publicKey.verify(signature, of: [1, 2], for: .ticket, in: mesh))
    }
}
