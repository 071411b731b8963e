// SPDX-License-Identifier: Apache-2.0

internal import Glibc
package import MeshContent
package import MeshCore
package import MeshStore

/// Stores releases as plain files that any program can read. A tree is the directory that holds the
/// files of one manifest.
///
/// ```
/// CHANNEL/active              → releases/E.V, switched by an atomic rename
/// CHANNEL/releases/E.V        → ../trees/HASH, one link for each retained release
/// CHANNEL/trees/HASH/         read-only files; identical files of several trees are hard links
/// CHANNEL/trees/HASH.part/    a tree that is being downloaded, or a `SpareTree`
/// CHANNEL/trees/HASH.damaged  the indexes of the files that await repair
/// .manifests/HASH             the manifest of each tree
/// .cache/                     stamps, patches and the scrub's position, which may be deleted
/// ```
///
/// Chunks are not stored separately, but read from the files that contain them and verified. A tree
/// gets its final name only once it is complete and synced. Only one thread may use the store.
package final class DiskContentStore: ContentStore {
    final class Tree {
        let layout: Layout
        var path: String
        var isComplete: Bool
        /// Whether each chunk has been written. It is unused once the tree is complete.
        var isStored: [Bool] = []
        /// The files that have yet to be synced. The others of a partial tree are hard links.
        var written: Set<Int> = []
        /// The chunks of a complete tree whose bytes have changed on disk.
        var damaged: Set<Int> = []
        /// Files that are believed to be damaged, and whose chunks have yet to be checked.
        var suspects: Set<Int> = []
        /// The files that are listed at `damagePath`.
        var savedDamage: Set<Int> = []

        var channel: String { layout.manifest.channel }
        var damagePath: String { path + ".damaged" }
        var damagedFiles: Set<Int> {
            suspects.union(damaged.flatMap { layout.positions[$0].map(\.file) })
        }

        /// The tree's own folder and all below it, parents first.
        var folders: [String] {
            // Two names that are equal as strings may be different folders.
            var names: Set<[UInt8]> = []
            for file in layout.manifest.files {
                var name: [UInt8] = Array(file.path.utf8)
                while let slash = name.lastIndex(of: UInt8(ascii: "/")) {
                    name.removeSubrange(slash...)
                    if !names.insert(name).inserted { break }
                }
            }
            return [path] + names.map { "\(path)/\(String(decoding: $0, as: UTF8.self))" }.sorted()
        }

        init(layout: Layout, path: String, isComplete: Bool) {
            self.layout = layout
            self.path = path
            self.isComplete = isComplete
        }

        func filePath(_ index: Int) -> String { "\(path)/\(layout.manifest.files[index].path)" }
    }

    /// The directory that contains all channels.
    package let root: String
    package let stamps: StampTable
    /// The complete trees, and the partial ones that are being written.
    var trees: [Digest: Tree] = [:]
    /// The chunks that each spare tree had when this process stopped writing it.
    var suspended: [Digest: [Bool]] = [:]
    /// The complete trees in which `read` has found damage since the last `takeNewlyDamaged`.
    private var newlyDamaged: Set<Digest> = []
    /// Caches the latest manifest, because peers request it in parts.
    private var lastManifest: (id: Digest, bytes: [UInt8])?
    /// The disk space, in bytes, that releases must leave free for records.
    let reserve: UInt64
    /// Measures the free space at a path. The simulator replaces it to fill the disk.
    package var freeBytes: (String) -> UInt64? = ContentSpace.freeBytes(at:)
    let folders: ContentFolders
    let writer: TreeWriter
    let patches: PatchFiles

    /// Opens or creates the directory, and loads its complete trees.
    ///
    /// - Parameter report: receives the failures that no method returns.
    package init(
        root: String, reserve: UInt64 = 256 << 20,
        report: @escaping (String, any Error) -> Void
    ) throws(StoreError) {
        self.root = root
        self.reserve = reserve
        folders = ContentFolders(report: report)
        stamps = StampTable(path: "\(root)/.cache/stamps")
        writer = TreeWriter(stamps: stamps)
        patches = PatchFiles(folder: "\(root)/.cache/patches", folders: folders)
        try TreeFile.makeFolder(root)
        try TreeFile.makeFolder("\(root)/.manifests")
        for channel in folders.names(in: root) where Name.isValid(channel) {
            for name in folders.names(in: "\(root)/\(channel)/trees") {
                guard let manifest = Hex.decode(name).flatMap({ Digest($0) }) else { continue }
                load(manifest, channel)
            }
        }
        let fileCount: Int = trees.values.reduce(0) { $0 + $1.layout.fileHashes.count }
        stamps.clear(ifAbove: fileCount + ContentSpecification.filesMax)
        patches.trim()
    }

    func load(_ manifest: Digest, _ channel: String) {
        guard let layout = loadLayout(manifest), layout.manifest.channel == channel else { return }
        trees[manifest] = Tree(
            layout: layout, path: "\(root)/\(channel)/trees/\(manifest)", isComplete: true)
        TreeRepair(manifest, on: self)?.restore()
    }

    func loadLayout(_ manifest: Digest) -> Layout? {
        TreeReader.readManifest(manifest, root: root).flatMap { try? makeLayout($0) }
    }

    func makeLayout(_ bytes: [UInt8]) throws(ReleaseError) -> Layout {
        let manifest = try Manifest(decoding: bytes)
        let related: [Tree] = trees.values.filter { $0.channel == manifest.channel }
        return Layout(manifest, sharingWith: related.map(\.layout))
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
    ///
    /// This hashes whatever the file's stamp says. A peer would stop asking a server that sent it
    /// silently corrupted bytes, and could not tell that server to repair them.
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

    func readChunk(_ tree: Tree, _ position: Layout.Position, chunk: Manifest.Chunk)
        -> TreeFile.ChunkRead
    {
        readChunk(tree, file: position.file, offset: position.offset, chunk: chunk)
    }

    /// Reads a chunk that should be there. If it is not, its file's stamp is no longer trusted.
    func readChunk(_ tree: Tree, file: Int, offset: UInt64, chunk: Manifest.Chunk)
        -> TreeFile.ChunkRead
    {
        let result: TreeFile.ChunkRead = TreeFile.read(
            chunk, at: tree.filePath(file), offset: offset)
        if case .damaged = result {
            writer.closeFile()
            stamps.forget(fileAt: tree.filePath(file))
        }
        return result
    }

    /// Writes a chunk to every position at which it occurs. Call `endWrites` after a run of writes.
    package func write(_ manifest: Digest, _ chunkIndex: Int, bytes: [UInt8]) -> Bool {
        writer.lastError = 0
        return trees[manifest].map { write(bytes, as: chunkIndex, of: $0) } ?? false
    }

    /// The `errno` with which `write` has just failed, or 0 if no system call was the cause.
    package var writeError: CInt { writer.lastError }

    func write(_ bytes: [UInt8], as chunkIndex: Int, of tree: Tree) -> Bool {
        for position in tree.layout.positions[chunkIndex] {
            if tree.isComplete { tree.written.insert(position.file) }
            guard tree.written.contains(position.file) else { continue }
            guard writer.write(bytes, at: position, of: tree) else { return false }
        }
        if tree.isComplete {
            tree.damaged.remove(chunkIndex)
        } else {
            tree.isStored[chunkIndex] = true
        }
        return true
    }

    /// Closes the file that `write` keeps open, so that any later change to it is noticed.
    package func endWrites() { writer.closeFile() }

    /// Saves the stamps for the next process, if they have changed.
    func saveStamps() {
        folders.attempt("save the stamps of content files", at: root) {
            try TreeFile.makeFolder("\(root)/.cache")
            try stamps.save()
        }
    }

    package func patchParts(_ name: Digest) -> [UInt8]? { patches.read(name) }

    package func appendPatchParts(_ bytes: [UInt8], to name: Digest) -> Bool {
        patches.append(bytes, to: name)
    }

    package func removePatch(_ name: Digest) { patches.remove(name) }
}
