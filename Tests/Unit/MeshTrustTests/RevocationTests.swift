// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
internal import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// A revocation expels a node. For each of the node's logs it has a cutoff, the last sequence
/// number that stays valid. A log without a cutoff is void, which `RevokedLogs.end` reports as 0.
@Suite struct `A revocation` {
    private let mesh: TestMesh
    private let node: NodeID = TestMesh.bytes(3, 3)

    init() throws { mesh = try TestMesh() }

    private func cutoff(_ generation: UInt64, _ through: UInt64 = 9) throws -> Revocation.Cutoff {
        Revocation.Cutoff(
            scope: try #require(Scope("orders@site/s1")), generation: WriterGeneration(generation),
            through: through)
    }

    private func revocation(_ cutoffs: [Revocation.Cutoff], key: SigningKey? = nil) -> Revocation {
        Revocation(
            of: node, created: 1, reason: "stolen", cutoffs: cutoffs, key: key ?? mesh.revoke,
            mesh: mesh.root.meshID)
    }

    @Test func `round-trips with its cutoffs sorted`() throws {
        let written = revocation([try cutoff(2), try cutoff(1)])
        let decoded = try Revocation(decoding: written.encoded, root: mesh.root)
        #expect(decoded == written)
        #expect(decoded.cutoffs == [try cutoff(1), try cutoff(2)])
        #expect(decoded.key == written.key)
    }

    @Test func `is refused when any byte of it is changed`() throws {
        let bytes = revocation([try cutoff(1)]).encoded
        for index in bytes.indices {
            var changed = bytes
            changed[index] ^= 1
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
                of: node, created: 1, reason: "", cutoffs: [], serials: serials, key: mesh.revoke,
                mesh: mesh.root.meshID)
        }
        let decoded = try Revocation(
            decoding: naming(serials.reversed()).encoded, root: mesh.root)
        #expect(decoded.serials == serials)
        #expect(throws: TrustError.malformed("revocation", .unordered("serials"))) {
            try Revocation(decoding: naming([serials[0], serials[0]]).encoded, root: mesh.root)
        }
        var logs = RevokedLogs()
        logs.add(decoded)
        let ticket = mesh.identity("late", serial: serials[3]).certificate.ticket
        #expect(logs.contains(ticket))
        #expect(!logs.contains(mesh.identity("other").certificate.ticket))
    }

    @Test func `is refused from another key, for another mesh, or with a log named twice`() throws {
        let enrol = revocation([], key: mesh.enrol)
        #expect(throws: TrustError.unknownRevokeKey) {
            try Revocation(decoding: enrol.encoded, root: mesh.root)
        }
        let other = try TestMesh(name: "other", seed: 0)
        #expect(throws: TrustError.badSignature("revocation")) {
            try Revocation(decoding: revocation([]).encoded, root: other.root)
        }
        let twice = revocation([try cutoff(1, 8), try cutoff(1, 9)])
        #expect(throws: TrustError.malformed("revocation", .unordered("cuts"))) {
            try Revocation(decoding: twice.encoded, root: mesh.root)
        }
    }

    @Test func `is limited in its cutoffs, reason length and total size`() throws {
        let largest = try (0..<UInt64(Revocation.cutoffsMax)).map { try cutoff($0) }
        #expect(Revocation.fits(reason: "", cutoffs: largest))
        #expect(!Revocation.fits(reason: "", cutoffs: largest + [try cutoff(.max)]))
        let reason = String(repeating: "r", count: Revocation.reasonBytesMax)
        #expect(Revocation.fits(reason: reason, cutoffs: []))
        #expect(!Revocation.fits(reason: reason + "r", cutoffs: []))
        let long = Scope(namespace: String(repeating: "n", count: 63), audience: .all)
        let wide = (0..<UInt64(Revocation.cutoffsMax)).map {
            Revocation.Cutoff(scope: long, generation: WriterGeneration($0), through: 1)
        }
        #expect(!Revocation.fits(reason: "", cutoffs: wide))
        #expect(
            try Revocation(decoding: revocation(largest).encoded, root: mesh.root).cutoffs
                == largest)
    }

    @Test func `is split into several documents when the server has too many logs for one`() throws
    {
        let cutoffs = try (0..<UInt64(2 * Revocation.cutoffsMax + 5)).map { try cutoff($0, $0 + 1) }
        let parts = Revocation.parts(of: cutoffs, reason: "stolen").map { share in
            Revocation(
                of: node, created: 1, reason: "stolen", span: share.span, cutoffs: share.cutoffs,
                key: mesh.revoke, mesh: mesh.root.meshID)
        }
        #expect(parts.count == 3)
        let scope = try #require(Scope("orders@site/s1"))
        var logs = RevokedLogs()
        for part in parts.reversed() {
            let decoded = try Revocation(decoding: part.encoded, root: mesh.root)
            #expect(decoded == part)
            logs.add(decoded)
            // Each part affects only its own span. Generation 3 belongs to the first part, which is
            // added last.
            let isLast = part == parts[0]
            #expect(
                (logs.end(of: Author(node: node, generation: WriterGeneration(3)), in: scope) == 4)
                    == isLast)
        }
        for cutoff in cutoffs {
            #expect(
                logs.end(of: Author(node: node, generation: cutoff.generation), in: scope)
                    == cutoff.through)
        }
        #expect(
            logs.end(of: Author(node: node, generation: WriterGeneration(.max)), in: scope) == 0)
        let other = try #require(Scope("menu@all"))
        #expect(logs.end(of: Author(node: node, generation: WriterGeneration(3)), in: other) == 0)
    }

    /// A span is the range of the node's sorted logs that one document of a split revocation
    /// covers.
    @Test func `is refused with a cutoff outside its span`() throws {
        let scope = try #require(Scope("orders@site/s1"))
        let written = Revocation(
            of: node, created: 1, reason: "",
            span: .init(after: .init(scope: scope, generation: WriterGeneration(2))),
            cutoffs: [try cutoff(3)],
            key: mesh.revoke, mesh: mesh.root.meshID)
        // Change the cutoff's generation from 3 to 2, which lies outside the span.
        var body = written.body
        let offset = try #require(body.firstIndex(of: 3))
        body[offset] = 2
        let forged = SignedDocument(body, .revocation, key: mesh.revoke, mesh: mesh.root.meshID)
        #expect(throws: TrustError.malformed("revocation", .invalid("span"))) {
            try Revocation(decoding: forged.encoded, root: mesh.root)
        }
    }

    @Test func `combines with another of the same node by taking the lower cutoff`() throws {
        var logs = RevokedLogs()
        logs.add(revocation([try cutoff(1, 8), try cutoff(2, 5)]))
        logs.add(revocation([try cutoff(1, 3)]))
        let scope = try #require(Scope("orders@site/s1"))
        func end(_ generation: UInt64) -> UInt64? {
            logs.end(of: Author(node: node, generation: WriterGeneration(generation)), in: scope)
        }
        #expect(end(1) == 3)
        #expect(end(2) == 0)
        #expect(end(7) == 0)
        let unrevoked = Author(node: TestMesh.bytes(6, 6), generation: WriterGeneration(1))
        #expect(logs.end(of: unrevoked, in: scope) == nil)
    }
}
