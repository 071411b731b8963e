// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
internal import MeshStore
import MeshTesting
import MeshTrust
import Testing

@Suite struct `A revocation` {
    private let mesh: TestMesh
    private let node: NodeID = TestMesh.bytes(3, 3)

    init() throws { mesh = try TestMesh() }

    private func cut(_ incarnation: UInt64, _ through: UInt64 = 9) throws -> Revocation.Cut {
        Revocation.Cut(
            scope: try #require(Scope("orders@site/s1")), life: Life(incarnation),
            through: through)
    }

    private func made(_ cuts: [Revocation.Cut], key: SigningKey? = nil) -> Revocation {
        Revocation(
            of: node, created: 1, reason: "stolen", cuts: cuts, key: key ?? mesh.revoke,
            mesh: mesh.root.meshID)
    }

    @Test func `round-trips with its cutoffs sorted`() throws {
        let written = made([try cut(2), try cut(1)])
        let read = try Revocation(decoding: written.encoded, root: mesh.root)
        #expect(read == written)
        #expect(read.cuts == [try cut(1), try cut(2)])
        #expect(read.key == written.key)
    }

    @Test func `is refused when any byte of it is changed`() throws {
        let bytes = made([try cut(1)]).encoded
        for place in bytes.indices {
            var changed = bytes
            changed[place] ^= 1
            #expect(throws: TrustError.self) {
                try Revocation(decoding: changed, root: mesh.root)
            }
        }
    }

    @Test func `sorts and revokes its ticket serials, and is refused with a duplicate`() throws {
        let serials = (0..<UInt8(Revocation.serialsMax)).map {
            [UInt8](repeating: 200 + $0, count: 16)
        }
        func naming(_ serials: [[UInt8]]) -> Revocation {
            Revocation(
                of: node, created: 1, reason: "", cuts: [], serials: serials, key: mesh.revoke,
                mesh: mesh.root.meshID)
        }
        let read = try Revocation(
            decoding: naming(serials.reversed()).encoded, root: mesh.root)
        #expect(read.serials == serials)
        #expect(throws: TrustError.malformed("revocation", .unordered("serials"))) {
            try Revocation(decoding: naming([serials[0], serials[0]]).encoded, root: mesh.root)
        }
        var logs = RevokedLogs()
        logs.add(read)
        let ticket = mesh.identity("late", serial: serials[3]).certificate.ticket
        #expect(logs.contains(ticket))
        #expect(!logs.contains(mesh.identity("other").certificate.ticket))
    }

    @Test func `is refused from another key, for another mesh, or with a log named twice`() throws {
        let enrol = made([], key: mesh.enrol)
        #expect(throws: TrustError.unknownRevokeKey) {
            try Revocation(decoding: enrol.encoded, root: mesh.root)
        }
        let other = try TestMesh(name: "other", seed: 0)
        #expect(throws: TrustError.badSignature("revocation")) {
            try Revocation(decoding: made([]).encoded, root: other.root)
        }
        let twice = made([try cut(1, 8), try cut(1, 9)])
        #expect(throws: TrustError.malformed("revocation", .unordered("cuts"))) {
            try Revocation(decoding: twice.encoded, root: mesh.root)
        }
    }

    @Test func `is limited in its cutoffs, reason length and total size`() throws {
        let most = try (0..<UInt64(Revocation.cutsMax)).map { try cut($0) }
        #expect(Revocation.fits(reason: "", cuts: most))
        #expect(!Revocation.fits(reason: "", cuts: most + [try cut(.max)]))
        let reason = String(repeating: "r", count: Revocation.reasonBytesMax)
        #expect(Revocation.fits(reason: reason, cuts: []))
        #expect(!Revocation.fits(reason: reason + "r", cuts: []))
        let long = Scope(namespace: String(repeating: "n", count: 63), audience: .all)
        let wide = (0..<UInt64(Revocation.cutsMax)).map {
            Revocation.Cut(scope: long, life: Life($0), through: 1)
        }
        #expect(!Revocation.fits(reason: "", cuts: wide))
        #expect(try Revocation(decoding: made(most).encoded, root: mesh.root).cuts == most)
    }

    @Test func `is split into several documents when the server has too many logs for one`() throws
    {
        let cuts = try (0..<UInt64(2 * Revocation.cutsMax + 5)).map { try cut($0, $0 + 1) }
        let parts = Revocation.shares(of: cuts, reason: "stolen").map { share in
            Revocation(
                of: node, created: 1, reason: "stolen", span: share.span, cuts: share.cuts,
                key: mesh.revoke, mesh: mesh.root.meshID)
        }
        #expect(parts.count == 3)
        let scope = try #require(Scope("orders@site/s1"))
        var logs = RevokedLogs()
        for part in parts.reversed() {
            let read = try Revocation(decoding: part.encoded, root: mesh.root)
            #expect(read == part)
            logs.add(read)
            // Each part affects only its own span, so this cutoff appears with the part that has
            // it.
            let isLast = part == parts[0]
            #expect((logs.end(of: Author(node: node, life: Life(3)), in: scope) == 4) == isLast)
        }
        for cut in cuts {
            #expect(logs.end(of: Author(node: node, life: cut.life), in: scope) == cut.through)
        }
        #expect(logs.end(of: Author(node: node, life: Life(.max)), in: scope) == 0)
        let other = try #require(Scope("menu@all"))
        #expect(logs.end(of: Author(node: node, life: Life(3)), in: other) == 0)
    }

    @Test func `is refused with a cutoff outside its span`() throws {
        let scope = try #require(Scope("orders@site/s1"))
        let written = Revocation(
            of: node, created: 1, reason: "",
            span: .init(after: .init(scope: scope, life: Life(2))), cuts: [try cut(3)],
            key: mesh.revoke, mesh: mesh.root.meshID)
        // Change the cutoff's generation from 3 to 2, which lies outside the span.
        var body = written.body
        let life = try #require(body.firstIndex(of: 3))
        body[life] = 2
        let forged = SignedDocument(body, .revocation, key: mesh.revoke, mesh: mesh.root.meshID)
        #expect(throws: TrustError.malformed("revocation", .invalid("span"))) {
            try Revocation(decoding: forged.encoded, root: mesh.root)
        }
    }

    @Test func `combines with another of the same node by taking the lower cutoff`() throws {
        var logs = RevokedLogs()
        logs.add(made([try cut(1, 8), try cut(2, 5)]))
        logs.add(made([try cut(1, 3)]))
        let scope = try #require(Scope("orders@site/s1"))
        func end(_ incarnation: UInt64) -> UInt64? {
            logs.end(of: Author(node: node, life: Life(incarnation)), in: scope)
        }
        #expect(end(1) == 3)
        #expect(end(2) == 0)
        #expect(end(7) == 0)
        let free = Author(node: TestMesh.bytes(6, 6), life: Life(1))
        #expect(logs.end(of: free, in: scope) == nil)
    }
}
