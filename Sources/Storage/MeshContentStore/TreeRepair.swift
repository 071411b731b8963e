// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc
internal import MeshContent
package import MeshCore
internal import MeshIdentity
package import MeshStore

/// Finds missing and modified files in the directory (tree) of a completely downloaded release, and
/// repairs those that need no download.
package struct TreeRepair {
    private let store: DiskContentStore
    private let manifest: Digest
    private let tree: DiskContentStore.Tree

    package init?(_ manifest: Digest, on store: DiskContentStore) {
        guard let tree = store.trees[manifest], tree.isComplete else { return nil }
        (self.store, self.manifest, self.tree) = (store, manifest, tree)
    }

    /// The files that are missing, or have the wrong type or size. No content is read.
    package var filesWithWrongMetadata: Set<Int> {
        Set(tree.layout.manifest.files.indices.filter { !hasExpectedMetadata($0) })
    }

    /// The number of files that must not be served.
    package var damagedFileCount: Int { tree.damagedFiles.count }

    /// Checks the suspect files and those with wrong metadata, and restores damaged chunks from
    /// other local copies. `DiskContentStore.damaged` then lists what must be downloaded.
    ///
    /// - Returns: how many files were damaged before the repair.
    package func run(suspects: Set<Int>) -> Int {
        store.writer.closeFile()
        let mismatched = filesWithWrongMetadata
        tree.suspects = tree.suspects.union(suspects).union(mismatched).filter { !inspect($0) }
        let found = tree.damagedFiles.union(mismatched)
        tree.damaged = tree.damaged.filter { store.isIntact(tree, $0) != true }
        var wanted: [Digest: Int] = [:]
        for chunkIndex in tree.damaged { wanted[tree.layout.chunks[chunkIndex].id] = chunkIndex }
        for source in store.trees.values where source.isComplete && !wanted.isEmpty {
            for (index, chunk) in source.layout.chunks.enumerated() {
                guard let chunkIndex = wanted[chunk.id] else { continue }
                for position in source.layout.positions[index] {
                    guard let bytes = store.readChunk(source, position, chunk: chunk).bytes else {
                        continue
                    }
                    // After a failed write the chunk stays damaged, and its download reports why.
                    if store.write(manifest, chunkIndex, bytes: bytes) { wanted[chunk.id] = nil }
                    break
                }
            }
        }
        store.writer.closeFile()
        for index in found {
            TreeFile.restoreMode(of: tree.layout.manifest.files[index], at: tree.filePath(index))
        }
        return found.count
    }

    /// Records which files are damaged, so that the next process knows before any is requested.
    package func save() throws(StoreError) {
        store.saveStamps()
        // A repair must be durable before its file leaves the list. A failed one is hashed again.
        defer { tree.written = [] }
        try store.writer.sync(tree.written.map(tree.filePath).filter { access($0, F_OK) == 0 })
        let files = tree.damagedFiles
        guard files != tree.savedDamage else { return }
        do {
            if files.isEmpty {
                try FileManager.default.removeItem(atPath: tree.damagePath)
            } else {
                let text = files.sorted().map { "\($0)\n" }.joined()
                try DataDirectory.write(Array(text.utf8), to: tree.damagePath, mode: 0o644)
            }
        } catch { throw .unusable("cannot update \(tree.damagePath): \(causeOfFileError(error))") }
        tree.savedDamage = files
    }

    /// Reads what `save` wrote.
    func restore() {
        guard let data = FileManager.default.contents(atPath: tree.damagePath) else { return }
        let indexes = String(decoding: data, as: UTF8.self).split(separator: "\n").compactMap {
            Int($0)
        }
        tree.suspects = Set(indexes.filter(tree.layout.manifest.files.indices.contains))
        tree.savedDamage = tree.suspects
        for index in tree.suspects { store.stamps.forget(fileAt: tree.filePath(index)) }
    }

    private func hasExpectedMetadata(_ index: Int) -> Bool {
        TreeFile.isRegular(tree.filePath(index), size: tree.layout.manifest.files[index].byteCount)
    }

    /// Restores a file's type, size and mode, and marks its damaged chunks.
    ///
    /// - Returns: false if that must be tried again later.
    private func inspect(_ index: Int) -> Bool {
        let (file, path) = (tree.layout.manifest.files[index], tree.filePath(index))
        var status = stat()
        if lstat(path, &status) == 0, status.st_mode & S_IFMT != S_IFREG {
            do { try FileManager.default.removeItem(atPath: path) } catch { return false }
        }
        // A missing or short file grows as its chunks arrive, so it is not filled with zeros now.
        let isLong = lstat(path, &status) == 0 && status.st_size > file.byteCount
        if isLong || (file.chunks.isEmpty && !hasExpectedMetadata(index)) {
            guard store.writer.openFile(index, of: tree) else { return false }
            store.writer.closeFile()
        }
        TreeFile.restoreMode(of: file, at: path)
        var offset: UInt64 = 0
        for (chunk, chunkIndex) in zip(file.chunks, tree.layout.chunkIndices[index]) {
            switch store.readChunk(tree, file: index, offset: offset, chunk: chunk) {
            case .intact: break
            case .damaged: tree.damaged.insert(Int(chunkIndex))
            case .unavailable: return false
            }
            offset += UInt64(chunk.byteCount)
        }
        return true
    }
}
