// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshTesting
import MeshTrust
import Testing

@Suite struct `A merge of root documents` {
    private let mesh: TestMesh
    private let newRoots: [SigningKey]

    init() throws {
        mesh = try TestMesh()
        newRoots = [TestMesh.key(91, 1), TestMesh.key(91, 2)]
    }

    private func rotatingRoots(of root: RootDocument) throws -> RootDocument {
        try root.next(
            created: 1, threshold: 2, roots: newRoots.map(\.publicKey.id), enrol: root.enrolKeys,
            revoke: root.revokeKeys, allowlist: root.allowlist, signers: mesh.roots + newRoots)
    }

    @Test(arguments: [false, true])
    func `succeeds every version of both branches, and revives no key`(isSwapped: Bool) throws {
        let entries: [Digest] = [Blake2b.hash([1]), Blake2b.hash([2])]
        let left = try mesh.rotated(enrol: [TestMesh.key(90, 1)], allowlist: [entries[0]])
        let middle = try mesh.rotated(revoke: [TestMesh.key(90, 2)], allowlist: [entries[1]])
        let right = try rotatingRoots(of: middle)
        #expect(!left.isSucceeded(by: right))
        #expect(right.diverges(fromVersion: 2, shortHash: left.shortHash))
        let merged = try (isSwapped ? right : left).merging(
            isSwapped ? left : right, created: 2, signers: mesh.roots + newRoots)
        for root in [mesh.root, left, middle, right] {
            #expect(root.isSucceeded(by: merged))
            #expect(!merged.isSucceeded(by: root))
            #expect(!merged.diverges(fromVersion: root.version, shortHash: root.shortHash))
        }
        #expect(merged.enrolKeys == left.enrolKeys)
        #expect(merged.revokeKeys == right.revokeKeys)
        #expect(merged.current.rootKeys == right.current.rootKeys)
        #expect(merged.allowlist == Allowlist(entries))
        #expect(try !mesh.rotated(enrol: [TestMesh.key(90, 3)]).isSucceeded(by: merged))
    }

    @Test func `needs the root keys of the abandoned branch`() throws {
        let abandoned = try rotatingRoots(of: mesh.root)
        #expect(throws: TrustError.badThreshold) {
            try mesh.rotated().merging(abandoned, created: 2, signers: mesh.roots)
        }
    }

    @Test func `can itself be merged with its mirror image`() throws {
        let left = try mesh.rotated(enrol: [TestMesh.key(90, 1)])
        let right = try mesh.rotated(enrol: [TestMesh.key(90, 2)])
        let one = try left.merging(right, created: 2, signers: mesh.roots)
        let other = try right.merging(left, created: 2, signers: mesh.roots)
        let merged = try one.merging(other, created: 3, signers: mesh.roots)
        #expect([left, right, one, other].allSatisfy { $0.isSucceeded(by: merged) })
        #expect(merged.enrolKeys == (left.enrolKeys + right.enrolKeys).sorted())
    }
}
