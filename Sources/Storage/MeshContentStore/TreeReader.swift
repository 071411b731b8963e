// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
package import MeshContent
package import MeshCore

/// Reads some releases of a `DiskContentStore` from another thread. Every read is verified, so it
/// simply fails if the store has removed the files meanwhile.
package struct TreeReader: ContentSource, Sendable {
    private let root: String
    private var trees: [Digest: (path: String, layout: Layout)] = [:]

    package init(_ manifests: [Digest], in store: DiskContentStore) {
        root = store.root
        for manifest in manifests {
            trees[manifest] = store.trees[manifest].map { ($0.path, $0.layout) }
        }
    }

    package func layout(_ manifest: Digest) -> Layout? { trees[manifest]?.layout }

    package func manifestBytes(_ manifest: Digest) -> [UInt8]? {
        Self.readManifest(manifest, root: root)
    }

    package func read(_ manifest: Digest, _ index: Int) -> [UInt8]? {
        guard let (path, layout) = trees[manifest], let position = layout.positions[index].first
        else { return nil }
        let file: String = "\(path)/\(layout.manifest.files[position.file].path)"
        return TreeFile.read(layout.chunks[index], at: file, offset: position.offset).bytes
    }

    static func readManifest(_ manifest: Digest, root: String) -> [UInt8]? {
        guard let data = FileManager.default.contents(atPath: "\(root)/.manifests/\(manifest)")
        else { return nil }
        let bytes: [UInt8] = Array(data)
        return Manifest.id(ofManifest: bytes) == manifest ? bytes : nil
    }
}
