// SPDX-License-Identifier: Apache-2.0

internal import Glibc
package import MeshContent
package import MeshCore
internal import MeshCrypto
package import MeshStore

/// Stores releases as plain files that any program can read. A tree is the directory that holds the
/// files of one manifest.
///
/// ```
/// CHANNEL/active              → releases/E.V, switched by an atomic rename
/// CHANNEL/releases/E.V        → ../trees/HASH, one link for each retained release
/// CHANNEL/trees/HASH/         read-only files; identical files of several trees are hard links
/// CHANNEL/trees/HASH.part/    a tree that is being downloaded
/// CHANNEL/trees/HASH.damaged  the indexes of the files that await repair
/// .manifests/HASH             the manifest of each tree
/// ```
///
/// Chunks are not stored separately, but read from the files that contain them and verified. A tree
/// gets its final name only once it is complete and synced. Only one thread may use the store.
package final class DiskContentStore: ContentStore {
    final class Tree {
        let channel: String
        let layout: Layout
        var path: String
        var isComplete: Bool
        /// Whether each chunk has been written. It is unused once the tree is complete.
        var isStored: [Bool]
        /// The chunks of a complete tree whose bytes have changed on disk.
        var damaged: Set<Int> = []
        /// Files that are believed to be damaged, and whose chunks have yet to be checked.
        var suspects: Set<Int> = []
        /// The files that are listed at `damagePath`.
        var savedDamage: Set<Int> = []

        var damagePath: String { path + ".damaged" }
        var damagedFiles: Set<Int> {
            suspects.union(damaged.flatMap { layout.positions[$0].map(\.file) })
        }

        init(channel: String, layout: Layout, path: String, isComplete: Bool) {
            self.channel = channel
            self.layout = layout
            self.path = path
            self.isComplete = isComplete
            isStored = isComplete ? [] : Array(repeating: false, count: layout.chunks.count)
        }

        func filePath(_ index: Int) -> String { "\(path)/\(layout.manifest.files[index].path)" }
    }

    /// The directory that contains all channels.
    package let root: String
    var trees: [Digest: Tree] = [:]
    /// Locates the chunks of complete trees by hash, so that none is downloaded twice.
    var chunksByHash: [Digest: (tree: Digest, chunkIndex: Int32)] = [:]
    /// The paths of complete trees' files by content hash, so that duplicates can be hard-linked.
    var filesByHash: [Digest: String] = [:]
    /// The complete trees in which `read` has found damage since the last `takeNewlyDamaged`.
    private var newlyDamaged: Set<Digest> = []
    /// Caches the latest manifest, because peers request it in parts.
    private var lastManifest: (id: Digest, bytes: [UInt8])?
    /// The disk space, in bytes, that releases must leave free for records.
    let reserve: UInt64
    let folders: ContentFolders

    /// Opens or creates the directory, and loads its complete trees.
    ///
    /// - Parameter report: receives the failures that no method returns.
    package init(
        root: String, reserve: UInt64 = 256 << 20,
        report: @escaping (String, any Error) -> Void
    ) throws(StoreError) {
        (self.root, self.reserve, folders) = (root, reserve, ContentFolders(report: report))
        try TreeFile.makeFolder(root)
        try TreeFile.makeFolder("\(root)/.manifests")
        for channel in folders.names(in: root) where Name.isValid(channel) {
            for name in folders.names(in: "\(root)/\(channel)/trees") where !name.hasSuffix(".part")
            {
                guard let manifest = Hex.decode(name).flatMap({ Digest($0) }) else { continue }
                load(manifest, channel)
            }
        }
    }

    func load(_ manifest: Digest, _ channel: String) {
        guard let bytes = manifestBytes(manifest),
            let decoded = try? Manifest(decoding: bytes)
        else { return }
        let tree = Tree(
            channel: channel, layout: Layout(decoded),
            path: "\(root)/\(channel)/trees/\(manifest)", isComplete: true)
        trees[manifest] = tree
        register(manifest, tree)
        TreeRepair(manifest, on: self)?.restore()
    }

    func register(_ manifest: Digest, _ tree: Tree) {
        for (chunkIndex, chunk) in tree.layout.chunks.enumerated()
        where chunksByHash[chunk.id] == nil {
            chunksByHash[chunk.id] = (manifest, Int32(chunkIndex))
        }
        for file in tree.layout.manifest.files {
            let hash = Self.contentHash(of: file)
            if filesByHash[hash] == nil { filesByHash[hash] = "\(tree.path)/\(file.path)" }
        }
    }

    static func contentHash(of file: Manifest.File) -> Digest {
        var bytes: [UInt8] = [file.isExecutable ? 1 : 0]
        for chunk in file.chunks { bytes += chunk.id.array }
        return Blake2b.hash(bytes)
    }

    /// Returns nil if the manifest is missing or does not match its hash.
    package func manifestBytes(_ manifest: Digest) -> [UInt8]? {
        if let lastManifest, lastManifest.id == manifest { return lastManifest.bytes }
        guard let bytes = TreeReader.readManifest(manifest, root: root) else { return nil }
        if bytes.count <= 16 << 20 { lastManifest = (manifest, bytes) }
        return bytes
    }

    package func takeNewlyDamaged() -> [Digest] {
        defer { newlyDamaged = [] }
        return newlyDamaged.sorted()
    }

    package func layout(_ manifest: Digest) -> Layout? { trees[manifest]?.layout }

    /// Whether a chunk is stored and not known to be damaged.
    package func hasChunk(_ manifest: Digest, _ chunkIndex: Int) -> Bool {
        guard let tree = trees[manifest] else { return false }
        return tree.isComplete ? !tree.damaged.contains(chunkIndex) : tree.isStored[chunkIndex]
    }

    /// Returns the first intact copy of a chunk. If none is left, marks it as damaged or missing.
    package func read(_ manifest: Digest, _ chunkIndex: Int) -> [UInt8]? {
        guard let tree = trees[manifest], hasChunk(manifest, chunkIndex) else { return nil }
        for position in tree.layout.positions[chunkIndex] {
            switch readChunk(tree, position, chunk: tree.layout.chunks[chunkIndex]) {
            case .intact(let bytes): return bytes
            case .damaged: continue
            case .unavailable: return nil
            }
        }
        if tree.isComplete {
            tree.damaged.insert(chunkIndex)
            newlyDamaged.insert(manifest)
        } else {
            tree.isStored[chunkIndex] = false
        }
        return nil
    }

    enum ChunkRead {
        case intact([UInt8]), damaged
        /// The process is out of descriptors or memory, so the chunk may well be intact.
        case unavailable
    }

    func readChunk(_ tree: Tree, _ position: Layout.Position, chunk: Manifest.Chunk) -> ChunkRead {
        Self.readChunk(at: tree.filePath(position.file), offset: position.offset, chunk: chunk)
    }

    static func readChunk(at path: String, offset: UInt64, chunk: Manifest.Chunk) -> ChunkRead {
        errno = 0
        guard let bytes = TreeFile.readBytes(path, offset, count: Int(chunk.byteCount)) else {
            return [EMFILE, ENFILE, ENOMEM, EINTR].contains(errno) ? .unavailable : .damaged
        }
        return Manifest.id(of: bytes) == chunk.id ? .intact(bytes) : .damaged
    }

    /// Writes a chunk to every position at which it occurs.
    package func write(_ manifest: Digest, _ chunkIndex: Int, bytes: [UInt8]) -> Bool {
        guard let tree = trees[manifest] else { return false }
        for position in tree.layout.positions[chunkIndex] {
            let path = tree.filePath(position.file)
            if tree.isComplete, access(path, F_OK) != 0 {
                let size = tree.layout.manifest.files[position.file].byteCount
                guard TreeFile.makeFile(path, size) else { return false }
            }
            guard TreeFile.writeBytes(bytes, path, offset: position.offset) else { return false }
        }
        if tree.isComplete {
            tree.damaged.remove(chunkIndex)
        } else {
            tree.isStored[chunkIndex] = true
        }
        return true
    }
}
