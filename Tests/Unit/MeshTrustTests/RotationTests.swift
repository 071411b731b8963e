// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
internal import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// The root document lists a mesh's keys, and a key rotation appends a version to it. The version's
/// allowlist names the signatures of retired keys that stay valid. `TestMesh` has three root keys,
/// two of which must sign.
@Suite struct `A new version of the root document` {
    private let enrol = TestMesh.key(90, 1)

    @Test func `needs a threshold of root keys and succeeds the previous version`() throws {
        let mesh = try TestMesh()
        let new = try mesh.rotated(enrol: [enrol])
        #expect(new.version == 2)
        #expect(new.meshID == mesh.root.meshID)
        #expect(new.enrolKeys == [enrol.publicKey.id])
        #expect(mesh.root.isSucceeded(by: new))
        #expect(!new.isSucceeded(by: mesh.root))
        #expect(!new.isSucceeded(by: new))
        let decoded = try RootDocument(bundle: new.bundle, of: mesh.root.meshID)
        #expect(decoded == new)
        #expect(throws: TrustError.badThreshold) {
            try mesh.rotated(enrol: [enrol], signers: [mesh.roots[0]])
        }
    }

    @Test func `needs both the old and the new root keys when they change`() throws {
        let mesh = try TestMesh()
        let fresh = (0..<3).map { TestMesh.key(91 + $0, 1) }
        func next(_ signers: [SigningKey]) throws -> RootDocument {
            try mesh.root.next(
                created: 1, threshold: 2, roots: fresh.map(\.publicKey.id),
                enrol: mesh.root.enrolKeys, revoke: mesh.root.revokeKeys, allowlist: Allowlist([]),
                signers: signers)
        }
        #expect(try next(mesh.roots + fresh).version == 2)
        #expect(throws: TrustError.badThreshold) { try next(mesh.roots) }
        #expect(throws: TrustError.badThreshold) { try next(fresh) }
        #expect(throws: TrustError.badThreshold) {
            try next([mesh.roots[0]] + fresh)
        }
    }

    @Test func `is refused when any byte of it is changed`() throws {
        let mesh = try TestMesh()
        let bytes = try mesh.rotated(enrol: [enrol]).encoded
        for index in bytes.indices {
            var changed = bytes
            changed[index] ^= 1
            #expect(throws: TrustError.self) {
                try RootDocument(decoding: changed, of: mesh.root.meshID)
            }
        }
    }

    @Test func `must chain to its exact predecessor`() throws {
        let mesh = try TestMesh()
        let (one, other) = (
            try mesh.rotated(enrol: [enrol]), try mesh.rotated(enrol: [TestMesh.key(90, 2)])
        )
        let third = try one.next(
            created: 1, threshold: 2, roots: mesh.roots.map(\.publicKey.id),
            enrol: one.enrolKeys, revoke: [], allowlist: Allowlist([]), signers: mesh.roots)
        #expect(one.isSucceeded(by: third))
        #expect(!other.isSucceeded(by: third))
        // Version 3 is refused after a different version 2, although all signatures are valid.
        let tail = third.encoded.dropFirst(one.encoded.count)
        #expect(throws: TrustError.notASuccessor) {
            try RootDocument(decoding: other.encoded + tail)
        }
        // It is also refused directly after version 1.
        #expect(throws: TrustError.notASuccessor) {
            try RootDocument(decoding: mesh.root.encoded + tail)
        }
    }

    @Test func `does not accept a mismatched or unsorted allowlist`() throws {
        let mesh = try TestMesh()
        let name: Digest = TestMesh.bytes(1, 1)
        let new = try mesh.rotated(enrol: [enrol], allowlist: [name])
        #expect(new.hasAllowlist)
        let withoutList = try RootDocument(decoding: new.encoded, allowlist: Allowlist([.zero]))
        #expect(!withoutList.hasAllowlist)
        #expect(!withoutList.allowlist.contains(.zero))
        #expect(withoutList.isSucceeded(by: new))
        #expect(!mesh.root.isSucceeded(by: withoutList))
        var writer = WireWriter()
        writer.long(new.encoded)
        writer.long(Allowlist([.zero]).encoded)
        #expect(throws: TrustError.wrongAllowlist) { try RootDocument(bundle: writer.bytes) }
        let descending = Allowlist([name, .zero]).encoded
        #expect(throws: TrustError.malformed("list of retained signatures", .unordered("entries")))
        {
            try Allowlist(decoding: Array(descending.suffix(32) + descending.prefix(32)))
        }
    }
}

@Suite struct `A retired key` {
    private let enrol = TestMesh.key(90, 1)

    @Test func `invalidates its certificates unless they are on the allowlist`() throws {
        let mesh = try TestMesh()
        let (listed, unlisted) = (
            mesh.identity("stays").certificate, mesh.identity("goes").certificate
        )
        let root = try mesh.rotated(
            enrol: [enrol], allowlist: [Allowlist.entry(of: listed.ticket.body, for: .ticket)])
        #expect(try Certificate(decoding: listed.encoded, root: root) == listed)
        #expect(throws: TrustError.retiredEnrolKey) {
            try Certificate(decoding: unlisted.encoded, root: root)
        }
        #expect(!Certificate.isRetired(listed.encoded, root: root))
        #expect(Certificate.isRetired(unlisted.encoded, root: root))
        // A node must still be able to load its own certificate.
        let own = try Certificate(decoding: unlisted.encoded, root: root, waiving: .trustedKey)
        #expect(!own.isTrusted)
    }

    @Test func `cannot override a namespace's policy, even with a later timestamp`() throws {
        let mesh = try TestMesh()
        func document(_ policy: NamespacePolicy, _ created: UInt64, _ key: SigningKey)
            -> PolicyDocument
        {
            PolicyDocument(
                of: "prices", policy, created: created, key: key, mesh: mesh.root.meshID)
        }
        let honest = document(.prices, 5, mesh.enrol)
        let stolen = document(.orders, .max, mesh.enrol)
        let bodies = [honest, stolen].map(\.encoded)
        #expect(PolicyDocument.ordered(bodies, root: mesh.root).first == stolen)
        let root = try mesh.rotated(
            enrol: [enrol], allowlist: [Allowlist.entry(of: honest.body, for: .definition)])
        #expect(PolicyDocument.ordered(bodies, root: root).first == honest)
        #expect(try PolicyDocument(decoding: stolen.encoded, root: root) == stolen)
        let later = document(.orders, 6, enrol)
        #expect(
            PolicyDocument.ordered(bodies + [later.encoded], root: root).first == later)
    }

    @Test func `invalidates its revocations unless they are on the allowlist`() throws {
        let mesh = try TestMesh()
        let node = mesh.identity("a").certificate.node
        func revocation(_ reason: String) -> Revocation {
            Revocation(
                of: node, created: 1, reason: reason, cutoffs: [], key: mesh.revoke,
                mesh: mesh.root.meshID)
        }
        let (honest, stolen) = (revocation("stolen box"), revocation("by the thief"))
        let root = try mesh.rotated(
            revoke: [enrol], allowlist: [Allowlist.entry(of: honest.body, for: .revocation)])
        #expect(try Revocation(decoding: honest.encoded, root: root).isTrusted)
        // It still decodes, because all servers must store the same records.
        #expect(try !Revocation(decoding: stolen.encoded, root: root).isTrusted)
        // An allowlist entry applies only to its own kind of document.
        let mixed = try mesh.rotated(
            revoke: [enrol], allowlist: [Allowlist.entry(of: honest.body, for: .ticket)])
        #expect(try !Revocation(decoding: honest.encoded, root: mixed).isTrusted)
    }
}

@Suite struct `The mesh's secret` {
    private let mesh: TestMesh

    init() throws { mesh = try TestMesh() }

    private func change(
        _ epoch: UInt32, _ value: UInt8 = 1, by key: SigningKey? = nil
    ) -> SecretDocument {
        SecretDocument(
            MeshSecret(epoch: epoch, value: TestMesh.bytes(70, value)), key: key ?? mesh.enrol,
            mesh: mesh.root.meshID)
    }

    @Test func `rotates one epoch at a time and retains the last eight`() throws {
        var secrets = MeshSecrets(mesh.secret)
        #expect(secrets.applying(change(3), root: mesh.root) == nil)
        #expect(secrets.applying(change(.max), root: mesh.root) == nil)
        for epoch in 2...9 {
            let next = secrets.applying(change(UInt32(epoch)), root: mesh.root)
            secrets = try #require(next)
        }
        #expect(secrets.newest.epoch == 9)
        #expect(secrets.all.map(\.epoch) == (2...9).reversed())
        #expect(secrets[1] == nil)
        #expect(secrets.applying(change(9), root: mesh.root) == nil)
    }

    @Test func `converges in any order when two rotations have the same epoch`() throws {
        let (one, other) = (change(2, 1), change(2, 2))
        let both = [one, other].map { first in
            [one, other].reduce(MeshSecrets(mesh.secret, changes: [first])) { secrets, change in
                secrets.applying(change, root: mesh.root) ?? secrets
            }.newest
        }
        #expect(both[0] == both[1])
    }

    @Test func `cannot be rotated by a retired or unknown key, but past rotations still decode`()
        throws
    {
        let enrol = TestMesh.key(90, 1)
        let root = try mesh.rotated(enrol: [enrol])
        let secrets = MeshSecrets(mesh.secret, changes: [change(2)])
        #expect(secrets.applying(change(3), root: root) == nil)
        #expect(try SecretDocument(decoding: change(2).encoded, root: root) == change(2))
        #expect(secrets.applying(change(3, by: enrol), root: root)?.newest.epoch == 3)
        #expect(throws: TrustError.unknownEnrolKey) {
            try SecretDocument(
                decoding: change(2, by: TestMesh.key(9, 9)).encoded, root: mesh.root)
        }
    }
}
