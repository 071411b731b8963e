// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshSQLite
import MeshStore
import MeshTesting
import MeshTrust
internal import Synchronization
import Testing

private let policies: [String: NamespacePolicy] = ["menu": .menu]

/// Flips bits in a site's SQLite file, whose 41 keys the centre also has. A rebuild and a sync must
/// restore them all. The tests flip two bits, because the page checksum can correct one.
@Suite struct `A database file` {
    private let menu = Scope("menu@all")!
    private let mesh: TestMesh
    private let centre: Store
    private let identity: DataDirectory.Identity
    private let intact: Data
    private var path: String { mesh.path(identity) }

    init() async throws {
        mesh = try TestMesh()
        centre = try await mesh.centre(policies)
        identity = mesh.identity("site")
        for index in 0..<40 {
            try await centre.put(menu, "k\(index)", "value \(index)")
            try await centre.put(menu, "k\(index % 7)", "again \(index)")
        }
        try await centre.put(menu, "needle", "in a stack")
        let store = try mesh.store(identity)
        _ = try await store.reconcile(with: centre)
        try #require(try store.root(of: menu) == centre.root(of: menu))
        store.close()
        intact = try Data(contentsOf: URL(fileURLWithPath: mesh.path(identity)))
    }

    /// Flips bits in the file, reopens and scrubs it, and expects a sync to restore every record.
    ///
    /// - Parameter bit: the mask of the bits to flip. The mask 3 flips two adjacent bits.
    private func expectRepair(_ offset: Int, bit: UInt8) async throws {
        var corrupt = intact
        corrupt[offset] ^= bit
        for suffix in ["-wal", "-shm"] { unlink(path + suffix) }
        try corrupt.write(to: URL(fileURLWithPath: path))
        let store = try mesh.recovering(identity).store
        defer { store.close() }
        try store.scrubAll()
        for _ in 0..<3 { _ = try await store.reconcile(with: centre) }
        #expect(try store.root(of: menu) == centre.root(of: menu), "bit at \(offset)")
        for key in ["needle", "k3", "k20"] {
            #expect(try store.text(menu, key) == centre.text(menu, key), "bit at \(offset)")
        }
        #expect(try store.reader.liveCount(in: menu) == 41, "bit at \(offset)")
    }

    @Test func `recovers a record whichever copy of its key is corrupt`() async throws {
        var offsets: [Int] = []
        var start = intact.startIndex
        while let found = intact.range(of: Data("needle".utf8), in: start..<intact.endIndex) {
            offsets.append(found.lowerBound + 2)
            start = found.upperBound
        }
        // The key is in the encoded record, in its own column and in the index.
        #expect(offsets.count >= 3)
        for offset in offsets { try await expectRepair(offset, bit: 3) }
    }

    @Test func `heals after two bits flip anywhere`() async throws {
        var random = SeededGenerator(seed: 7)
        for _ in 0..<30 {
            let offset = Int(random.next() % UInt64(intact.count))
            try await expectRepair(offset, bit: 3 << UInt8(random.next() % 7))
        }
    }

    @Test func `throws on every access after it is closed`() async throws {
        centre.close()
        #expect(throws: StoreError.self) { try centre.reader.peers.addresses() }
        #expect(throws: StoreError.self) { try centre.text(menu, "needle") }
        #expect(throws: StoreError.self) { try centre.root(of: menu) }
        #expect(throws: StoreError.self) {
            try centre.reader.certificates.add(identity.certificate)
        }
        #expect(throws: StoreError.self) { try centre.scrubAll() }
    }
}
