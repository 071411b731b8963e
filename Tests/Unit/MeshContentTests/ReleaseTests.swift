// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshTesting
import MeshTrust
import Testing

@testable import MeshContent

/// A test channel with two publish keys, both of which must sign each release.
struct Channel {
    let mesh: TestMesh
    let keys: [SigningKey]
    let delegation: PublisherDelegation

    init(_ mesh: TestMesh, name: String = "menu", epoch: UInt32 = 1, rootSignatures: Int = 2) {
        self.mesh = mesh
        keys = (0..<2).map { TestMesh.key(UInt8(100 + $0), UInt8(truncatingIfNeeded: epoch)) }
        delegation = PublisherDelegation(
            channel: name, epoch: epoch, threshold: 2, keys: keys.map(\.publicKey.id),
            root: mesh.root, signers: (0..<rootSignatures).map { TestMesh.key(201 + UInt8($0), 0) })
    }

    func release(
        _ version: UInt64, channel: String = "menu", epoch: UInt32 = 1,
        audience: Audience = .all, manifest: Digest = .zero, stages: [Stage] = []
    ) -> Release {
        Release(
            channel: channel, number: ReleaseNumber(epoch: epoch, version: version),
            audience: audience, manifest: manifest, manifestBytes: 10, totalBytes: 100, files: 1,
            created: 1, message: "spring", stages: stages)
    }

    func sign(_ release: Release, by count: Int = 2, rollback: Release? = nil) -> SignedRelease {
        SignedRelease(
            release, delegation: delegation, mesh: mesh.root.meshID,
            signers: Array(keys.prefix(count)),
            presignedRollback: rollback)
    }
}

/// A release is one version of a channel's published files. The mesh's root keys delegate the
/// channel to publish keys, which sign each release. Its manifest lists the files.
@Suite struct `A signed release` {
    @Test func `round-trips through its encoding with its pre-signed rollback`() throws {
        let channel = Channel(try TestMesh())
        let stages: [Stage] = [.sites(["s1", "s2"]), .group("north"), .percent(10), .all]
        let signed = channel.sign(
            channel.release(4, audience: .group("north"), stages: stages),
            rollback: channel.release(5))
        let decoded = try SignedRelease(decoding: signed.encoded, root: channel.mesh.root)
        #expect(decoded == signed)
        #expect(decoded.release.stages == stages)
        let rollback = try #require(decoded.rollback)
        #expect(rollback.release.number.version == 5 && rollback.rollback == nil)
        #expect(try SignedRelease(decoding: rollback.encoded, root: channel.mesh.root) == rollback)
    }

    @Test func `is rejected if it is modified, truncated or extended`() throws {
        let channel = Channel(try TestMesh())
        let bytes = channel.sign(channel.release(2), rollback: channel.release(3)).encoded
        for index in bytes.indices {
            var changed = bytes
            changed[index] ^= 0x10
            #expect(throws: ReleaseError.self) {
                try SignedRelease(decoding: changed, root: channel.mesh.root)
            }
        }
        for count in [0, 1, bytes.count / 2, bytes.count - 1] {
            #expect(throws: ReleaseError.self) {
                try SignedRelease(decoding: Array(bytes.prefix(count)), root: channel.mesh.root)
            }
        }
        #expect(throws: ReleaseError.self) {
            try SignedRelease(decoding: bytes + [0], root: channel.mesh.root)
        }
    }

    @Test func `needs a threshold of publisher signatures and of root signatures`() throws {
        let mesh = try TestMesh()
        let channel = Channel(mesh)
        #expect(throws: ReleaseError.belowThreshold(1, of: 2)) {
            try SignedRelease(
                decoding: channel.sign(channel.release(2), by: 1).encoded, root: mesh.root)
        }
        let underSigned = Channel(mesh, rootSignatures: 1)
        #expect(throws: ReleaseError.belowThreshold(1, of: 2)) {
            try SignedRelease(
                decoding: underSigned.sign(underSigned.release(2)).encoded, root: mesh.root)
        }
        let foreign = Channel(try TestMesh(seed: 9))
        #expect(throws: ReleaseError.self) {
            try SignedRelease(decoding: foreign.sign(foreign.release(2)).encoded, root: mesh.root)
        }
    }

    @Test func `is rejected if its channel or epoch differs from its delegation's`() throws {
        let channel = Channel(try TestMesh())
        // The highest version number gets the same error, as it leaves no number for a rollback.
        for release in [
            channel.release(2, channel: "prices"), channel.release(2, epoch: 2),
            channel.release(.max),
        ] {
            #expect(throws: ReleaseError.wrongChannel) {
                try SignedRelease(decoding: channel.sign(release).encoded, root: channel.mesh.root)
            }
        }
        // The rollback must have exactly the next version number.
        #expect(throws: ReleaseError.wrongChannel) {
            try SignedRelease(
                decoding: channel.sign(channel.release(2), rollback: channel.release(9)).encoded,
                root: channel.mesh.root)
        }
    }

    /// An epoch numbers a channel's delegations. A thief of the publish keys can use up the version
    /// numbers of one epoch, so the releases of the next delegation must still win.
    @Test func `of a later epoch outranks every version of an earlier epoch`() {
        let highestOfFirstEpoch = ReleaseNumber(epoch: 1, version: .max - 1)
        #expect(highestOfFirstEpoch < ReleaseNumber(epoch: 2, version: 2))
        #expect(ReleaseNumber("2.17") == ReleaseNumber(epoch: 2, version: 17))
        #expect(ReleaseNumber("2") == nil && ReleaseNumber("2.x") == nil)
    }

    /// A release reaches the sites in stages, which are numbered from 0.
    @Test func `assigns a site to the first stage that includes it`() {
        let release = Channel(try! TestMesh()).release(
            2, stages: [.sites(["s1"]), .group("north"), .percent(30), .all])
        #expect(release.stage(of: "s1", groups: []) == 0)
        #expect(release.stage(of: "s9", groups: ["north"]) == 1)
        let sites = (0..<1000).map { "shop-\($0)" }
        let sitesInPercentStage = sites.count { release.stage(of: $0, groups: []) == 2 }
        // Stage 2 takes about 30 % of the 1,000 sites, and stage 3 takes the rest.
        #expect((250...350).contains(sitesInPercentStage))
        #expect(sites.allSatisfy { [2, 3].contains(release.stage(of: $0, groups: [])) })
    }
}

@Suite struct `A manifest` {
    private func file(_ path: String, _ text: String = "x") -> Manifest.File {
        let bytes = Array(text.utf8)
        return Manifest.File(
            path: path, isExecutable: false,
            chunks: bytes.isEmpty
                ? [] : [Manifest.Chunk(id: Manifest.id(of: bytes), byteCount: UInt32(bytes.count))])
    }

    @Test func `round-trips through its encoding, including empty files`() throws {
        let manifest = Manifest(
            channel: "menu", files: [file("b/c"), file("a"), file("empty", "")])
        #expect(try Manifest(decoding: manifest.encoded) == manifest)
        #expect(manifest.files.map(\.path) == ["a", "b/c", "empty"])
        for count in 0..<manifest.encoded.count {
            #expect(throws: ReleaseError.self) {
                try Manifest(decoding: Array(manifest.encoded.prefix(count)))
            }
        }
        #expect(throws: ReleaseError.self) { try Manifest(decoding: manifest.encoded + [0]) }
    }

    @Test(arguments: [
        "../x", "a/../b", "/etc/passwd", "a//b", "a/", "./a", "a\\b", "a\u{0}b", "a\nb", "con",
        "x/NUL.txt", "", String(repeating: "a", count: 256), "a/.", "..",
    ])
    func `with an unsafe path is rejected`(path: String) throws {
        let manifest = Manifest(channel: "menu", files: [file("good"), file(path)])
        #expect(throws: ReleaseError.self) { try Manifest(decoding: manifest.encoded) }
    }

    @Test(arguments: ["con.\u{301}x", "con/\u{301}x", "\u{600}/con", "console.txt", ".con"])
    func `with a path that only resembles a device is accepted`(path: String) throws {
        let manifest = Manifest(channel: "menu", files: [file(path)])
        #expect(try Manifest(decoding: manifest.encoded).files.count == 1)
    }

    @Test func `with colliding file or directory paths is rejected`() {
        for pair in [["a", "A"], ["a", "a"], ["a/b", "a"], ["A/b", "a"]] {
            let manifest = Manifest(channel: "menu", files: pair.map { file($0) })
            #expect(throws: ReleaseError.self) { try Manifest(decoding: manifest.encoded) }
        }
    }

    @Test func `with a path that is not UTF-8 is rejected`() {
        #expect(throws: ReleaseError.malformed("manifest", .invalid("path"))) {
            // Format 1, channel "d", and one empty file whose path is the byte 0xf5.
            try Manifest(decoding: [1, 1, 0x64, 1, 1, 0, 0xf5, 0, 0])
        }
    }

    @Test func `with too many files is rejected before they are read`() {
        var writer = WireWriter()
        writer.u8(1)
        writer.short("menu".utf8)
        writer.count(10_000_000)
        #expect(throws: ReleaseError.self) { try Manifest(decoding: writer.bytes) }
    }
}
