// SPDX-License-Identifier: Apache-2.0

package import MeshContent
internal import MeshContentStore
internal import MeshCore
internal import Synchronization

/// The releases of published files that one content channel serves over HTTP at one moment.
package struct ServedChannel: Sendable {
    package let active: ServedRelease
    /// The stored releases that were active before, newest first, for pages that are still open.
    package let previous: [ServedRelease]

    /// Nil if the channel has no active release on disk.
    ///
    /// - Parameter trees: the directories served so far, whose indexes need not be built again.
    init?(
        _ name: String, _ rollout: ChannelRollout, contentStore: DiskContentStore,
        trees: [Digest: ServedTree]
    ) {
        let damaged = contentStore.damagedFiles
        var seen: Set<Digest> = []
        func release(_ number: ReleaseNumber, _ manifest: Digest) -> ServedRelease? {
            guard seen.insert(manifest).inserted, let layout = contentStore.layout(manifest),
                let folder = contentStore.folder(manifest)
            else { return nil }
            let tree =
                trees[manifest]
                ?? ServedTree(manifest, layout, folder: folder, stamps: contentStore.stamps)
            return ServedRelease(number: number, tree: tree, damaged: damaged)
        }
        guard let number = rollout.active, let manifest = rollout.activeManifest,
            let active = release(number, manifest)
        else { return nil }
        self.active = active
        previous = contentStore.activated(name).filter { rollout.keepsServing($0.number) }
            .compactMap { release($0.number, $0.manifest) }
    }
}

package struct ServedRelease: Sendable {
    package struct File: Sendable {
        /// The path relative to the release's directory.
        package let path: String
        package let byteCount: Int
        /// Whether it is known to be damaged, and awaits repair.
        package let isDamaged: Bool
        let tree: ServedTree
        /// Its position in the manifest.
        let index: Int

        /// A hash of its content: equal on every server.
        package var etag: String { tree.layout.etag(ofFile: index) }
    }

    package let number: ReleaseNumber
    let tree: ServedTree
    /// The paths on disk of the files that await repair.
    let damaged: Set<String>

    package var hasPages: Bool {
        tree.layout.manifest.files.contains {
            $0.path.hasSuffix(".html") || $0.path.hasSuffix(".htm")
        }
    }

    /// Looks a file up by its path, in composed or decomposed form.
    package func file(_ path: String) -> File? {
        let files = tree.layout.manifest.files
        guard let index = exactIndex(of: path) ?? tree.unicodePaths.index(of: path, in: files)
        else {
            return nil
        }
        let file = files[index]
        return File(
            path: file.path, byteCount: Int(clamping: file.byteCount),
            isDamaged: !damaged.isEmpty && damaged.contains(tree.path(index)),
            tree: tree, index: index)
    }

    private func exactIndex(of path: String) -> Int? {
        let wanted = Array(path.utf8)
        let files = tree.layout.manifest.files
        let index = files.partitionPoint { !$0.path.utf8.lexicographicallyPrecedes(wanted) }
        return index < files.count && files[index].path.utf8.elementsEqual(wanted) ? index : nil
    }
}

/// A directory of served files, with what requests have learned about them.
final class ServedTree: Sendable {
    let manifest: Digest
    let layout: Layout
    let unicodePaths = UnicodePathIndex()
    let stamps: StampTable
    private let folder: String

    init(_ manifest: Digest, _ layout: Layout, folder: String, stamps: StampTable) {
        self.manifest = manifest
        self.layout = layout
        self.folder = folder
        self.stamps = stamps
    }

    func path(_ index: Int) -> String { "\(folder)/\(layout.manifest.files[index].path)" }
}

/// The non-ASCII paths of one release, indexed on first use. Strings compare by canonical
/// equivalence, and a manifest never has two equivalent paths.
final class UnicodePathIndex: Sendable {
    private let indexes = Mutex<[String: Int]?>(nil)

    func index(of path: String, in files: [Manifest.File]) -> Int? {
        guard !Self.isASCII(path) else { return nil }
        return indexes.withLock { indexes in
            if indexes == nil {
                let pairs = files.enumerated().lazy.filter { !Self.isASCII($0.element.path) }
                indexes = Dictionary(pairs.map { ($0.element.path, $0.offset) }) { first, _ in first
                }
            }
            return indexes?[path]
        }
    }

    private static func isASCII(_ path: String) -> Bool { path.utf8.allSatisfy { $0 < 0x80 } }
}
