// SPDX-License-Identifier: Apache-2.0

import MeshClient
import MeshContent
import MeshCore

extension NodeClient {
    /// Reads a file of a verified release into memory, where the server can no longer change it.
    func verifiedFile(_ name: String, of release: Release) async throws -> [UInt8] {
        let mismatch = Failure("the server's files do not match the signed release")
        guard let encoded = try await self.manifest("\(release.manifest)"),
            Manifest.id(ofManifest: encoded) == release.manifest
        else { throw mismatch }
        let manifest = try Manifest(decoding: encoded)
        guard let file = manifest.files.first(where: { $0.path == name }) else {
            throw Failure("the release has no \(name); publish it together with the others")
        }
        let indexes = Dictionary(zip(Layout(manifest).chunks.map(\.id), 0...)) { $1 }
        var bytes: [UInt8] = []
        for chunk in file.chunks {
            guard let index = indexes[chunk.id] else { throw mismatch }
            let piece = try await chunks("\(release.manifest)", index..<(index + 1))
            guard Manifest.id(of: piece) == chunk.id else { throw mismatch }
            bytes += piece
        }
        return bytes
    }
}
