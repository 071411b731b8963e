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

private let all: [String: NamespacePolicy] = ["menu": .menu]

@Suite struct `A rotten file` {
    private let menu = Scope("menu@all")!
    private let mesh: TestMesh
    private let centre: Store
    private let identity: DataDirectory.Identity
    /// The file as it was before anything rotted.
    private let whole: Data
    private var path: String { mesh.path(identity) }

    init() async throws {
        mesh = try TestMesh()
        centre = try await mesh.centre(all)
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
        whole = try Data(contentsOf: URL(fileURLWithPath: mesh.path(identity)))
    }

    /// Flips bits, lets a process find it, and fetches what is lacking.
    private func expectHealing(_ offset: Int, bit: UInt8) async throws {
        var rotten = whole
        rotten[offset] ^= bit
        for suffix in ["-wal", "-shm"] { unlink(path + suffix) }
        try rotten.write(to: URL(fileURLWithPath: path))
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

    @Test func `shows a record whatever copy of its key rots`() async throws {
        var offsets: [Int] = []
        var place = whole.startIndex
        while let found = whole.range(of: Data("needle".utf8), in: place..<whole.endIndex) {
            offsets.append(found.lowerBound + 2)
            place = found.upperBound
        }
        // In the record, in the column beside it, in the index.
        #expect(offsets.count >= 3)
        for offset in offsets { try await expectHealing(offset, bit: 3) }
    }

    @Test func `heals after two bits flip anywhere`() async throws {
        var random = SeededGenerator(seed: 7)
        for _ in 0..<30 {
            let offset = Int(random.next() % UInt64(whole.count))
            try await expectHealing(offset, bit: 3 << UInt8(random.next() % 7))
        }
    }

    @Test func `of which a part is read after it was closed gives an error`() async throws {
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

@Suite struct `A data directory` {
    private func ticket(_ mesh: TestMesh) -> TicketFile {
        let key = TestMesh.key(5, 5)
        let ticket = Ticket(
            key: key.publicKey.id, serial: [UInt8](repeating: 1, count: 16), site: "s1", node: "n",
            isCentral: false, groups: [], grants: Grant.edge(site: "s1", groups: []))
        return TicketFile(
            root: mesh.root, enrol: mesh.enrol, secrets: MeshSecrets(mesh.secret),
            ticketSeed: key.seed,
            ticket: ticket, seeds: [])
    }

    @Test func `joins once and reads its identity back`() throws {
        let mesh = try TestMesh()
        let directory = DataDirectory(mesh.directory + "/d")
        let certificate = try directory.join(ticket(mesh))
        #expect(try directory.identity().certificate == certificate)
        #expect(throws: DirectoryError.self) { try directory.join(ticket(mesh)) }
    }

    @Test func `with a key that others may read is refused`() throws {
        let mesh = try TestMesh()
        let directory = DataDirectory(mesh.directory + "/d")
        _ = try directory.join(ticket(mesh))
        chmod(mesh.directory + "/d/node.key", 0o644)
        #expect(throws: DirectoryError.self) { try directory.identity() }
    }

    @Test func `whose key is missing never gets another identity in silence`() throws {
        let mesh = try TestMesh()
        let directory = DataDirectory(mesh.directory + "/d")
        _ = try directory.join(ticket(mesh))
        try FileManager.default.removeItem(atPath: mesh.directory + "/d/node.key")
        #expect(throws: DirectoryError.self) { try directory.identity() }
        #expect(throws: DirectoryError.self) { try directory.join(ticket(mesh)) }
    }

    @Test func `is used by one process, whose number a second is told`() throws {
        let mesh = try TestMesh()
        let directory = DataDirectory(mesh.directory)
        let lock = try directory.lock()
        #expect(throws: DirectoryError.inUse(pid: "\(getpid())")) { try directory.lock() }
        withExtendedLifetime(lock) {}
    }

    @Test(.enabled(if: FileManager.default.fileExists(atPath: "/dev/shm")))
    func `in memory is refused`() throws {
        #expect(throws: DirectoryError.self) { try DataDirectory("/dev/shm").checkFileSystem() }
    }
}
