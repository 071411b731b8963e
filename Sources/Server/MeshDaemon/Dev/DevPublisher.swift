// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshClient
import MeshContent
import MeshCore
import MeshCrypto
import MeshIdentity
import MeshSetup
import MeshTrust

/// Publishes files as a content channel's first release, and saves its signing keys for `meshctl`.
struct DevPublisher {
    let channel: String
    let directory: DevDirectory

    /// - Parameter files: the contents by path. Each file must fit in one chunk.
    func publish(_ files: [String: [UInt8]], through client: NodeClient) async throws {
        var contents: [Digest: [UInt8]] = [:]
        var entries: [Manifest.File] = []
        for (path, bytes) in files {
            let chunk = Manifest.Chunk(id: Manifest.id(of: bytes), byteCount: UInt32(bytes.count))
            contents[chunk.id] = bytes
            entries.append(Manifest.File(path: path, isExecutable: false, chunks: [chunk]))
        }
        let manifest = Manifest(channel: channel, files: entries)
        let signed: SignedRelease = try sign(manifest)
        var opening = WireWriter()
        opening.long(signed.encoded)
        opening.append(manifest.encoded)
        if try await !client.beginPublication(opening.bytes).missing.isEmpty {
            let chunks: [[UInt8]] = Layout(manifest).chunks.compactMap { contents[$0.id] }
            try await client.sendChunks(
                "\(signed.release.manifest)", [chunks.indices], bytes: Array(chunks.joined()))
        }
        _ = try await client.commitPublication(signed.encoded)
    }

    private func sign(_ manifest: Manifest) throws -> SignedRelease {
        let root: RootDocument = try DataDirectory(directory.path).identity().root
        let rootFile: String = directory.keys + "/root-1.key"
        guard let seed = Bytes32(Array(try Data(contentsOf: URL(fileURLWithPath: rootFile)))) else {
            throw SetupError("\(rootFile) is not a valid key file")
        }
        let key = SigningKey(seed: try InitialKeys.randomSeed())
        let delegation = PublisherDelegation(
            channel: channel, epoch: 1, threshold: 1, keys: [key.publicKey.id], root: root,
            signers: [SigningKey(seed: seed)])
        var encoded = WireWriter()
        delegation.encode(to: &encoded)
        // `meshctl` expects these file names. The "charter" is the delegation.
        let files: [String: [UInt8]] = [
            "publish-\(channel)-1-1.key": key.seed.array, "charter-\(channel)": encoded.bytes,
        ]
        for (name, bytes) in files {
            try DataDirectory.write(bytes, to: "\(directory.keys)/\(name)", mode: 0o600)
        }
        // Releases have even versions. The odd one after each is reserved for its rollback.
        let release = Release(
            channel: channel, number: ReleaseNumber(epoch: 1, version: 2), audience: .all,
            manifest: Manifest.id(ofManifest: manifest.encoded),
            manifestBytes: UInt32(manifest.encoded.count), totalBytes: manifest.byteCount,
            files: UInt32(manifest.files.count),
            created: UInt64(max(0, Date().timeIntervalSince1970 * 1000)))
        return SignedRelease(release, delegation: delegation, mesh: root.meshID, signers: [key])
    }
}
