// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
internal import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// Tests the chain of trust: the root document lists enrol keys, an enrol key signs a ticket, and a
/// node redeems the ticket for its certificate. `TestMesh` derives all keys from a seed.
@Suite struct `A certificate` {
    @Test func `can be verified with the root document alone`() throws {
        let mesh = try TestMesh()
        let certificate = mesh.identity("till").certificate
        let decoded = try Certificate(decoding: certificate.encoded, root: mesh.root)
        #expect(decoded == certificate)
        #expect(decoded.ticket.site == "s1")
    }

    @Test func `of another mesh is refused`() throws {
        let (mesh, other) = (try TestMesh(), try TestMesh(seed: 7))
        let certificate = other.identity("till").certificate
        #expect(throws: TrustError.unknownEnrolKey) {
            try Certificate(decoding: certificate.encoded, root: mesh.root)
        }
    }

    @Test func `is refused when any byte of it is changed`() throws {
        let mesh = try TestMesh()
        let bytes = mesh.identity("till").certificate.encoded
        for index in bytes.indices {
            var changed = bytes
            changed[index] ^= 1
            #expect(throws: TrustError.self) { try Certificate(decoding: changed, root: mesh.root) }
        }
    }

    @Test func `is refused when it is longer than its limit`() throws {
        let mesh = try TestMesh()
        let long = [UInt8](repeating: 0, count: 1_000_000)
        #expect(
            throws: TrustError.malformed(
                "certificate", .tooLong("certificate", 1_000_000, limit: 2048))
        ) { try Certificate(decoding: long, root: mesh.root) }
    }

    @Test func `for site 1 grants no writes to site 10 or to shared scopes`() throws {
        let certificate = try TestMesh().identity("till", site: "1").certificate
        #expect(certificate.allows(.write, Scope(namespace: "orders", audience: .site("1"))))
        #expect(!certificate.allows(.write, Scope(namespace: "orders", audience: .site("10"))))
        #expect(!certificate.allows(.write, Scope(namespace: "menu", audience: .all)))
    }
}

@Suite struct `A root document` {
    @Test func `verifies against its own root keys`() throws {
        let root = try TestMesh().root
        let decoded = try RootDocument(decoding: root.encoded)
        #expect(decoded == root)
        #expect(decoded.meshID == root.meshID)
    }

    @Test func `is refused when a signature is changed or too few remain`() throws {
        let root = try TestMesh().root
        var changed = root.encoded
        changed[changed.count - 1] ^= 1
        #expect(throws: TrustError.badSignature("root document")) {
            try RootDocument(decoding: changed)
        }
        // Only one of three signatures left, where two are needed.
        var writer = WireWriter()
        writer.medium(root.current.body)
        writer.u8(1)
        writer.u8(0)
        writer.append(root.current.signatures[0].signature.bytes)
        #expect(throws: TrustError.badThreshold) { try RootDocument(decoding: writer.bytes) }
    }
}

@Suite struct `A ticket` {
    private func ticket(_ mesh: TestMesh) -> TicketFile {
        let key = TestMesh.key(5, 5)
        let ticket = Ticket(
            key: key.publicKey.id, serial: [UInt8](repeating: 1, count: 16), site: "s1", node: "n",
            isCentral: false, groups: ["north"], grants: Grant.edge(site: "s1", groups: ["north"]))
        return TicketFile(
            root: mesh.root, enrol: mesh.enrol, secrets: MeshSecrets(mesh.secret),
            ticketSeed: key.seed,
            ticket: ticket, seeds: ["centre.example:7374"])
    }

    @Test func `is dated after the previous one, even if the clock went back`() {
        // Times are milliseconds since 1970, limited to 48 bits.
        #expect(Ticket.time(now: 50, after: nil) == 50)
        #expect(Ticket.time(now: 50, after: 20) == 50)
        #expect(Ticket.time(now: 50, after: 50) == 51)
        #expect(Ticket.time(now: 50, after: 4_102_444_800_000) == 4_102_444_800_001)
        #expect(Ticket.time(now: .max, after: nil) == (1 << 48) - 1)
        #expect(Ticket.time(now: 50, after: .max) == nil)
    }

    @Test func `round-trips through text with altered line breaks`() throws {
        let file = ticket(try TestMesh())
        let decoded = try TicketFile(text: file.text.replacingOccurrences("\n", "\r\n "))
        #expect(decoded.ticket == file.ticket)
        #expect(decoded.seeds == ["centre.example:7374"])
        #expect(decoded.root == file.root)
    }

    @Test func `carries provisioning, but no change that a stranger signed`() throws {
        let mesh = try TestMesh()
        func provisioned(by key: SigningKey) -> TicketFile {
            let values = Declaration(topic: "settings", subject: .fleet, values: ["http.rate": "5"])
            let change = FleetChange(
                .declaration(values), created: 1, key: key, mesh: mesh.root.meshID)
            var file: TicketFile = ticket(mesh)
            file.provisioning = Provisioning(changes: [change], tls: [1, 2, 3])
            return file
        }
        let file: TicketFile = provisioned(by: mesh.enrol)
        #expect(try TicketFile(text: file.text).provisioning == file.provisioning)
        #expect(try TicketFile(text: ticket(mesh).text).provisioning == nil)
        #expect(throws: TrustError.unknownEnrolKey) {
            try TicketFile(text: provisioned(by: TestMesh.key(9, 9)).text)
        }
    }

    @Test func `is refused with a reason when truncated, mistyped or not a ticket`() throws {
        let text = ticket(try TestMesh()).text
        #expect(throws: TrustError.self) { try TicketFile(text: String(text.dropLast(20))) }
        #expect(throws: TrustError.notATicket("it does not begin with 'mesh-ticket-1:'")) {
            try TicketFile(text: "hello")
        }
        var characters = Array(text)
        characters[40] = characters[40] == "a" ? "b" : "a"
        #expect(
            throws: TrustError.notATicket("its checksum is wrong, so it was truncated or mistyped")
        ) {
            try TicketFile(text: String(characters))
        }
    }
}

extension String {
    fileprivate func replacingOccurrences(_ old: Character, _ new: String) -> String {
        reduce(into: "") { $0 += $1 == old ? new : String($1) }
    }
}
