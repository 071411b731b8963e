// SPDX-License-Identifier: Apache-2.0

import MeshBackup
import MeshCore
import MeshCrypto
import Testing

@Suite struct `The seal of a backup` {
    private let secret = Array(UInt8(0)..<32)
    /// The seed of key `i` is 32 bytes of `i + 1`.
    private let keys: [SigningKey]

    init() throws {
        try Sodium.start()
        keys = (UInt8(1)...5).map { byte in
            SigningKey(seed: Bytes32(filling: { $0.update(repeating: byte, count: 32) }))
        }
    }

    private func encodedSeal(threshold: Int) throws -> [UInt8] {
        let holders = BackupSeal.Holders(.root, threshold: threshold, of: keys.map(\.publicKey.id))
        return try BackupSeal(
            key: secret, meshID: .zero, rootVersion: 1, label: "a", holders: [holders],
            random: Sodium.random
        ).encoded
    }

    @Test(arguments: 1...5)
    func `opens for every set of enough keys, and for no other`(threshold: Int) throws {
        let seal = try BackupSeal(decoding: encodedSeal(threshold: threshold))
        for set in 0..<32 {
            let chosen = keys.indices.filter { (set >> $0) & 1 == 1 }.map { keys[$0] }
            let opened = try seal.open(with: chosen + chosen)
            #expect(opened == (chosen.count >= threshold ? secret : nil))
        }
    }

    @Test func `gives one holder nothing, even if the threshold in the header is lowered`() throws {
        var bytes = try encodedSeal(threshold: 2)
        bytes[40] = 1
        let seal = try BackupSeal(decoding: bytes)
        for key in keys {
            let share = try #require(try seal.open(with: [key]))
            #expect(share != secret)
        }
    }

    @Test func `never gives a wrong key after a byte has changed`() throws {
        let bytes = try encodedSeal(threshold: 5)
        for offset in bytes.indices {
            var changed = bytes
            changed[offset] ^= 0x10
            let opened = try? BackupSeal(decoding: changed).open(with: keys)
            #expect(opened == nil || opened == secret)
        }
    }

    /// Written with PyNaCl from BackupFormat.md: two of the first three keys.
    @Test func `opens the vector`() throws {
        let text = """
            090909090909090909090909090909090909090909090909090909090909090902000000060076656374\
            6f720302038a88e3dd7409f195fd52db2d3cba5d72ca6709bf1d94121bf3748801b40f6f5cbc39cf8ab8\
            f43e8333217b62b5560eebbf0b6543f2beab9ed35a60e7c58b924966ccd8b5eacd5e100e46f2d76bd3b1\
            2d0472b387f570b4caf18c529a3e66a732a372248243dba15a761c53def23699db8139770ea87d175f56\
            a35466c34c7ecccb8d8a91b4ee37a25df60f5b8fc9b3946698a11c9098f5b86043808fafa121f1d39561\
            cb54bf254ceaca3fd746fd51086019536f1c06dd2c30ac64f97d142521620e2fc056d9802a730f70f0e2\
            087aff3b952d158109afff08a6db3af9f7cb2bed4928c628d1c2c6eae90338905995612959273a5c63f9\
            3636c14614ac8737d121f981cd49cb87936a49fb723028f76d3f23d4f98cc2b7189dd76a8f42e2644b0b\
            24a511fefc26f029028cdfdc807545ccbb5f6f54397a09e34bd4ca4fb15fcde2c31356c81a50edcda579\
            30d51769a0
            """
        let bytes = try #require(Hex.decode(text))
        let seal = try BackupSeal(decoding: bytes)
        #expect(seal.encoded == bytes && seal.rootVersion == 2 && seal.label == "vector")
        #expect(try seal.open(with: [keys[0], keys[2]]) == secret)
    }
}
