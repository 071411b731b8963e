// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import MeshContent
internal import MeshCore
internal import MeshStore

/// Creates the files of a partial tree, and fills them with what this disk already has.
///
/// A file is linked from a complete tree, or else moved from a spare tree of the channel. The
/// chunks that are still missing are copied from any tree.
struct TreeBuilder {
    typealias Tree = DiskContentStore.Tree

    /// A spare tree is not worth keeping for fewer bytes than this.
    private static let spareBytesMin: UInt64 = 1 << 20

    private let store: DiskContentStore
    private let tree: Tree
    /// The tree as it was left. Its `isStored` is empty if that is unknown.
    private let previous: Tree
    /// The indices of the chunks that some file still lacks, by hash.
    private var missing: [Digest: Int] = [:]
    /// Whether at least one file has each chunk.
    private var isPresent: [Bool]

    init(_ tree: Tree, on store: DiskContentStore) {
        self.store = store
        self.tree = tree
        previous = Tree(layout: tree.layout, path: tree.path, isComplete: false)
        previous.isStored = tree.isStored
        isPresent = Array(repeating: false, count: tree.layout.chunks.count)
    }

    mutating func run() throws(StoreError) {
        store.writer.closeFile()
        defer { store.writer.closeFile() }
        for folder in tree.folders { try TreeFile.makeFolder(folder) }
        let others = store.trees.filter { $0.value !== tree }.sorted { $0.key < $1.key }
        tree.written = Set(tree.layout.manifest.files.indices)
        for (_, source) in others where source.isComplete { link(from: source) }

        let spares: [SpareTree] = SpareTree.all(in: store)
        let own: [SpareTree] = spares.filter { $0.channel == tree.channel }
        let donors: [Tree?] = own.map { $0.load(from: store) }
        // A chunk counts as stored unless `prepare` finds it missing at some position.
        tree.isStored = Array(repeating: true, count: tree.layout.chunks.count)
        let moved: [Int: (tree: Tree, file: Int)] = move(from: donors.compactMap { $0 })
        for index in tree.written.sorted() {
            try prepare(index, origin: moved[index] ?? (previous, index))
        }

        // A file that was kept or moved may hold the only copy of a chunk that another file lacks.
        previous.isStored = isPresent
        try copy(from: previous, isDraining: false)
        var unused: [(spare: SpareTree, bytes: UInt64)] = []
        for (spare, donor) in zip(own, donors) {
            try take(from: spare, donor)
            unused.append((spare, ContentSpace.freed(byRemovingFolders: [spare.path])))
        }
        // The largest remainder stays, for a rollback or a scheduled release that was interrupted.
        unused.sort { $0.bytes < $1.bytes }
        if let largest = unused.last, largest.bytes >= Self.spareBytesMin { unused.removeLast() }
        for (spare, _) in unused { store.removeTree(spare.manifest, at: spare.path) }
        for spare in spares where spare.channel != tree.channel {
            try take(from: spare, missing.isEmpty ? nil : spare.load(from: store))
        }
        for (manifest, source) in others where !missing.isEmpty {
            for (index, chunk) in source.layout.chunks.enumerated() where missing[chunk.id] != nil {
                if let bytes = store.read(manifest, index) { try write(bytes, as: chunk) }
            }
        }
    }

    private func link(from source: Tree) {
        guard !tree.written.isEmpty else { return }
        let files: [Digest: Int] = source.layout.filesByKey()
        let damaged: Set<Int> = source.damagedFiles
        for index in tree.written.sorted() {
            guard let file = files[tree.layout.key(ofFile: index)], !damaged.contains(file) else {
                continue
            }
            let original: String = source.filePath(file)
            // A file that cannot be verified is not linked, and copying its chunks reports damage.
            guard
                let opened = try? ReleaseFile(
                    file, of: source.layout, at: original, stamps: store.stamps),
                (try? opened.verify()) != nil
            else { continue }
            let path: String = tree.filePath(index)
            let isLinked: Bool = store.stamps.renew(fileAt: original) {
                TreeFile.restoreMode(of: source.layout.manifest.files[file], at: original)
                if Glibc.link(original, path) == 0 { return 0 }
                guard errno == EEXIST else { return -1 }
                if FileStamp(fileAt: path) == FileStamp(fileAt: original) { return 0 }
                store.stamps.renew(fileAt: path) { unlink(path) }
                return Glibc.link(original, path)
            }
            if isLinked { tree.written.remove(index) }
        }
    }

    /// Takes over the files that the tree lacks, and returns where each came from.
    private func move(from donors: [Tree]) -> [Int: (tree: Tree, file: Int)] {
        var origins: [Int: (tree: Tree, file: Int)] = [:]
        for donor in donors {
            let files: [Digest: Int] = donor.layout.filesByKey()
            for index in tree.written.sorted() {
                let path: String = tree.filePath(index)
                guard let file = files[tree.layout.key(ofFile: index)], access(path, F_OK) != 0
                else { continue }
                let original: String = donor.filePath(file)
                guard
                    TreeFile.isRegular(original, size: tree.layout.manifest.files[index].byteCount),
                    store.stamps.renew(fileAt: original, after: { rename(original, path) })
                else { continue }
                origins[index] = (donor, file)
            }
        }
        return origins
    }

    /// Creates a file if necessary, and finds out which of its chunks it has.
    private mutating func prepare(_ index: Int, origin: (tree: Tree, file: Int)) throws(StoreError)
    {
        let path: String = tree.filePath(index)
        var status = stat()
        var isNew: Bool = lstat(path, &status) != 0
        if !isNew, status.st_nlink > 1 {
            // Another tree shares the file, and it could not be linked as intact.
            isNew = store.stamps.renew(fileAt: path) { unlink(path) }
            guard isNew else { throw .unusable("\(path) cannot be removed") }
        }
        let isHole: Bool =
            status.st_blocks == 0 && status.st_size > ContentSpecification.chunkBytesMax
        guard store.writer.openFile(index, of: tree) else { throw unwritable(path) }
        let isKnown: Bool = store.writer.isFileTrusted && !origin.tree.isStored.isEmpty
        var offset: UInt64 = 0
        for (position, chunk) in tree.layout.manifest.files[index].chunks.enumerated() {
            var isStored: Bool = false
            if !isNew, isKnown {
                let known: Int32 = origin.tree.layout.chunkIndices[origin.file][position]
                isStored = origin.tree.isStored[Int(known)]
            } else if !isNew, !isHole {
                isStored = TreeFile.read(chunk, at: path, offset: offset).bytes != nil
            }
            let chunkIndex = Int(tree.layout.chunkIndices[index][position])
            if isStored {
                isPresent[chunkIndex] = true
            } else {
                tree.isStored[chunkIndex] = false
                missing[chunk.id] = chunkIndex
            }
            offset += UInt64(chunk.byteCount)
        }
        store.writer.trustFile()
    }

    /// Copies the wanted chunks of a spare tree, and removes it if its space is needed.
    private mutating func take(from spare: SpareTree, _ donor: Tree?) throws(StoreError) {
        let isDraining: Bool = ContentSpace(store).isOvercommitted
        if let donor { try copy(from: donor, isDraining: isDraining) }
        if isDraining { store.removeTree(spare.manifest, at: spare.path) }
    }

    /// - Parameter isDraining: whether to copy backwards and truncate the source's files on the
    ///   way, so that the copy needs no free space.
    private mutating func copy(from source: Tree, isDraining: Bool) throws(StoreError) {
        let chunks: [Manifest.Chunk] = source.layout.chunks
        for step in chunks.indices {
            let index: Int = isDraining ? chunks.count - 1 - step : step
            guard source.isStored.isEmpty || source.isStored[index],
                missing[chunks[index].id] != nil
            else { continue }
            for (rank, position) in source.layout.positions[index].enumerated() {
                let path: String = source.filePath(position.file)
                guard
                    let bytes = TreeFile.read(chunks[index], at: path, offset: position.offset)
                        .bytes
                else { continue }
                if isDraining, rank == 0 { TreeFile.shorten(path, to: position.offset) }
                try write(bytes, as: chunks[index])
                break
            }
        }
    }

    private mutating func write(_ bytes: [UInt8], as chunk: Manifest.Chunk) throws(StoreError) {
        guard let index = missing.removeValue(forKey: chunk.id) else { return }
        guard store.write(bytes, as: index, of: tree) else { throw unwritable(tree.path) }
    }

    private func unwritable(_ path: String) -> StoreError {
        .unusable("\(path) cannot be written: \(String(cString: strerror(store.writeError)))")
    }
}
