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

/// A server joins the mesh with an enrolment ticket, which creates its key and certificate in its
/// data directory. That identity must stay private and durable, and must never be replaced
/// silently.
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

    @Test func `forgets the peers of an earlier server when it joins again`() throws {
        let mesh = try TestMesh()
        let directory = DataDirectory(mesh.directory + "/d")
        _ = try directory.join(ticket(mesh))
        try directory.markHasPeers()
        unlink(mesh.directory + "/d/certificate")
        _ = try directory.join(ticket(mesh))
        #expect(!directory.hasHadPeers)
    }

    @Test func `with a key that others may read is refused`() throws {
        let mesh = try TestMesh()
        let directory = DataDirectory(mesh.directory + "/d")
        _ = try directory.join(ticket(mesh))
        chmod(mesh.directory + "/d/node.key", 0o644)
        #expect(throws: DirectoryError.self) { try directory.identity() }
    }

    @Test func `does not create a new identity if its key is missing`() throws {
        let mesh = try TestMesh()
        let directory = DataDirectory(mesh.directory + "/d")
        _ = try directory.join(ticket(mesh))
        try FileManager.default.removeItem(atPath: mesh.directory + "/d/node.key")
        #expect(throws: DirectoryError.self) { try directory.identity() }
        #expect(throws: DirectoryError.self) { try directory.join(ticket(mesh)) }
    }

    @Test func `refuses a second lock, and reports the holder's process ID`() throws {
        let mesh = try TestMesh()
        let directory = DataDirectory(mesh.directory)
        let lock = try directory.lock()
        #expect(throws: DirectoryError.inUse(pid: "\(getpid())")) { try directory.lock() }
        withExtendedLifetime(lock) {}
    }

    @Test(.enabled(if: FileManager.default.fileExists(atPath: "/dev/shm")))
    func `on an in-memory file system is refused`() throws {
        #expect(throws: DirectoryError.self) { try DataDirectory("/dev/shm").checkFileSystem() }
    }
}
