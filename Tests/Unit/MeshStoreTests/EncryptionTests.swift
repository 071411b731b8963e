// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshCrypto
import MeshReplication
import MeshStore
import MeshTesting
import MeshTrust
import Testing

private let policies: [String: NamespacePolicy] = ["menu": .menu, "prices": .prices]
private let menu = Scope("menu@all")!
private let prices = Scope("prices@site/s1")!

/// Tests encryption at rest on a site's store that syncs with a central one. The store also keeps
/// other servers' storage keys in escrow, as local state of the kind `.deposit`.
@Suite struct `An encrypted store` {
    private let mesh: TestMesh
    private let centre: Store
    private let identity: DataDirectory.Identity

    init() async throws {
        mesh = try TestMesh()
        centre = try await mesh.centre(policies)
        identity = mesh.identity("site")
    }

    private func syncedStore(_ cipher: StorageCipher?) async throws -> Store {
        let store = try mesh.store(identity, encryption: cipher)
        #expect(try await store.reconcile(with: centre) != nil)
        return store
    }

    private func isOnDisk(_ text: String) throws -> Bool {
        let folder = URL(fileURLWithPath: mesh.directory)
        let name = identity.certificate.ticket.node
        let files = try FileManager.default.contentsOfDirectory(atPath: mesh.directory)
        return try files.filter { $0.hasPrefix(name) }.contains { file in
            try Data(contentsOf: folder.appendingPathComponent(file)).range(of: Data(text.utf8))
                != nil
        }
    }

    @Test(arguments: [true, false])
    func `writes no plaintext value to disk, unlike an unencrypted one`(isEncrypted: Bool)
        async throws
    {
        try await centre.put(menu, "soup", "of the centre: tomato")
        let store = try await syncedStore(isEncrypted ? TestMesh.encryption : nil)
        try await store.put(prices, "a", "first of the site")
        try await store.put(prices, "a", "second of the site")
        for isClosed in [false, true] {
            if isClosed { store.close() }
            for text in ["of the centre", "first of", "second of"] {
                #expect(try isOnDisk(text) != isEncrypted)
            }
        }
    }

    @Test func `opens only with its own key, and keeps its records`() async throws {
        let store = try await syncedStore(TestMesh.encryption)
        try await store.put(prices, "a", "1")
        store.close()
        for cipher in [StorageCipher(TestMesh.bytes(6, 6)), nil] {
            #expect(throws: StoreError.self) { try mesh.store(identity, encryption: cipher) }
        }
        // This also holds if the metadata that identifies the key is corrupt.
        try mesh.corrupt(identity, "UPDATE meta SET value = zeroblob(40) WHERE name = 'seal'")
        #expect(throws: StoreError.self) {
            try mesh.store(identity, encryption: StorageCipher(TestMesh.bytes(6, 6)))
        }
        let again = try mesh.store(identity, encryption: TestMesh.encryption)
        #expect(try again.text(prices, "a") == "1")
    }

    @Test func `fetches a corrupt record again`() async throws {
        for index in 0..<20 { try await centre.put(menu, "k\(index)", "value \(index)") }
        let store = try await syncedStore(TestMesh.encryption)
        store.close()
        try mesh.corrupt(
            identity,
            // Change the last byte.
            """
            UPDATE record SET bytes = CAST(substr(bytes, 1, length(bytes) - 1)
                || CASE substr(bytes, -1) WHEN x'00' THEN x'01' ELSE x'00' END AS BLOB)
            WHERE key = 'k7'
            """
        )
        let opened = try mesh.store(identity, encryption: TestMesh.encryption)
        try opened.scrubAll()
        #expect(try opened.text(menu, "k7") == nil)
        #expect(try opened.reader.lostRecordCount() == 1)
        #expect(try await opened.reconcile(with: centre) != nil)
        #expect(try opened.text(menu, "k7") == "value 7")
        #expect(try opened.reader.lostRecordCount() == 0)
    }

    @Test func `encrypts escrowed keys, and keeps a server's first three and its newest`()
        async throws
    {
        let store = try await syncedStore(TestMesh.encryption)
        let node: NodeID = TestMesh.bytes(1, 1)
        let keys: [Bytes32] = (0..<6).map { TestMesh.bytes(9, $0) }
        for key in keys { try store.reader.escrowedKeys.save(key, of: node) }
        for (index, key) in keys.enumerated() {
            let escrowed = try store.reader.escrowedKeys.key(StorageCipher.keyID(of: key), of: node)
            #expect(escrowed == ([3, 4].contains(index) ? nil : key))
        }
        #expect(
            try store.reader.escrowedKeys.key(
                StorageCipher.keyID(of: keys[5]), of: TestMesh.bytes(1, 2))
                == nil)
        #expect(try store.reader.escrowedKeys.hasKey(for: node))
        #expect(try store.reader.escrowedKeys.owners() == [node])
        // A corrupt key counts as absent, and can be stored again.
        let corrupt = node.array + StorageCipher.keyID(of: keys[0]).array
        try store.reader.localState.put(.deposit, corrupt, value: [UInt8](repeating: 0, count: 81))
        #expect(
            try store.reader.escrowedKeys.key(StorageCipher.keyID(of: keys[0]), of: node) == nil)
        try store.reader.escrowedKeys.save(keys[0], of: node)
        #expect(
            try store.reader.escrowedKeys.key(StorageCipher.keyID(of: keys[0]), of: node) == keys[0]
        )
        let notes = try Data(contentsOf: URL(fileURLWithPath: mesh.path(identity) + "-notes"))
        for key in keys { #expect(notes.range(of: Data(key.array)) == nil) }
        store.close()
    }
}

@Suite struct `The storage cipher` {
    @Test(arguments: [0, 1, 300, 70_000])
    func `round-trips, and rejects a wrong key or altered ciphertext`(count: Int) {
        let (cipher, other) = (TestMesh.encryption, StorageCipher(TestMesh.bytes(6, 6)))
        let bytes = (0..<count).map { UInt8(truncatingIfNeeded: $0) }
        let ciphertext = cipher.encrypt(bytes)
        #expect(ciphertext.count == count + StorageCipher.overhead)
        #expect(cipher.decrypt(ciphertext) == bytes)
        #expect(cipher.encrypt(bytes) != ciphertext)
        #expect(other.decrypt(ciphertext) == nil)
        // The ciphertext has a version byte, a nonce in bytes 1 to 24, the data and a 16-byte tag.
        for index in [0, 1, 24, ciphertext.count - 1, ciphertext.count / 2] {
            var changed = ciphertext
            changed[index] ^= 1
            #expect(cipher.decrypt(changed) == nil)
        }
        for length in [0, 1, 40, ciphertext.count - 1] where length < ciphertext.count {
            #expect(cipher.decrypt(Array(ciphertext.prefix(length))) == nil)
        }
    }
}
