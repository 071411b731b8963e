// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc
package import MeshContent
package import MeshCore
package import MeshStore

/// The life cycle of a tree, which is the directory of one release's files: its creation,
/// completion, activation, removal and scrubbing.
extension DiskContentStore {
    /// Creates or resumes a tree, and fills its files with the chunks that this server already has.
    ///
    /// - Parameter makeRoom: is called if the release does not fit in place of the spare trees.
    /// - Throws: if the manifest is invalid or the release does not fit on the disk.
    package func begin(
        _ manifest: Digest, _ bytes: [UInt8], channel: String,
        makeRoom: (Layout) -> Void = { _ in }
    ) throws(StoreError) {
        if trees[manifest] != nil { return }
        let layout: Layout
        do throws(ReleaseError) { layout = try makeLayout(bytes) } catch {
            throw .limit("\(error)")
        }
        guard layout.manifest.channel == channel else {
            throw .limit("the manifest belongs to channel '\(layout.manifest.channel)'")
        }
        let folder = "\(root)/\(channel)/trees"
        if access("\(folder)/\(manifest)", F_OK) == 0 {
            return try adopt(manifest, bytes, channel: channel)
        }
        if ContentSpace(self).shortfall(of: layout) > 0 {
            makeRoom(layout)
            if let (needed, free) = ContentSpace(self).demand(of: layout), needed &+ reserve > free
            {
                throw .limit(
                    "the release needs \(needed) bytes on disk, but only \(free) are free, of which \(reserve) are reserved for records"
                )
            }
        }
        try TreeFile.makeFolder("\(root)/\(channel)/releases")
        try save(manifest, bytes)
        let tree = Tree(layout: layout, path: "\(folder)/\(manifest).part", isComplete: false)
        tree.isStored = suspended.removeValue(forKey: manifest) ?? []
        try build(manifest, tree)
    }

    /// A failure leaves a spare tree, whose files are hashed before anything relies on them.
    private func build(_ manifest: Digest, _ tree: Tree) throws(StoreError) {
        defer { saveStamps() }
        trees[manifest] = tree
        var builder = TreeBuilder(tree, on: self)
        do throws(StoreError) { try builder.run() } catch {
            trees[manifest] = nil
            throw error
        }
    }

    /// Stops writing a partial tree. It stays on disk as a spare tree.
    package func suspend(_ manifest: Digest) {
        guard let tree = trees[manifest], !tree.isComplete else { return }
        writer.closeFile()
        trees[manifest] = nil
        suspended[manifest] = tree.isStored
    }

    /// Takes over a finished tree whose manifest file was lost, and finds what else is damaged.
    private func adopt(_ manifest: Digest, _ bytes: [UInt8], channel: String) throws(StoreError) {
        try save(manifest, bytes)
        load(manifest, channel)
        let files = layout(manifest)?.manifest.files ?? []
        _ = TreeRepair(manifest, on: self)?.run(suspects: Set(files.indices))
    }

    private func save(_ manifest: Digest, _ bytes: [UInt8]) throws(StoreError) {
        try TreeFile.makeFolder("\(root)/.manifests")
        do {
            try DataDirectory.write(bytes, to: "\(root)/.manifests/\(manifest)", mode: 0o644)
        } catch { throw StoreError(error) }
    }

    /// Completes a tree that has all its chunks: makes it read-only, syncs it and renames it.
    ///
    /// - Throws: `busy` if a chunk is missing, or has changed since it was written.
    package func finish(_ manifest: Digest) throws(StoreError) {
        guard let tree = trees[manifest] else { return }
        writer.closeFile()
        if tree.isComplete {
            return restoreModes(of: Set(tree.layout.fileHashes.indices), in: tree)
        }
        guard !tree.isStored.contains(false) else { throw .busy }
        let isUnchanged: Bool = tree.layout.fileHashes.enumerated().allSatisfy { index, content in
            stamps.vouches(for: FileStamp(fileAt: tree.filePath(index)), content: content)
        }
        if !isUnchanged { try build(manifest, tree) }
        guard !tree.isStored.contains(false) else { throw .busy }
        let finalPath = "\(root)/\(tree.channel)/trees/\(manifest)"
        restoreModes(of: tree.written, in: tree)
        // A linked file was synced with the tree that it came from.
        let folderPaths: [String] = [root, "\(root)/\(tree.channel)"] + tree.folders
        try writer.sync(tree.written.sorted().map(tree.filePath) + folderPaths)
        guard rename(tree.path, finalPath) == 0 else {
            throw .unusable("cannot create \(finalPath): \(String(cString: strerror(errno)))")
        }
        try TreeFile.sync("\(root)/\(tree.channel)/trees")
        tree.path = finalPath
        tree.isComplete = true
        tree.isStored = []
        tree.written = []
        saveStamps()
    }

    private func restoreModes(of files: Set<Int>, in tree: Tree) {
        for index in files {
            let path: String = tree.filePath(index)
            stamps.renew(fileAt: path) {
                TreeFile.restoreMode(of: tree.layout.manifest.files[index], at: path)
                return 0
            }
        }
    }

    /// The path of a tree; nil unless it is complete.
    package func folder(_ manifest: Digest) -> String? {
        trees[manifest].flatMap { $0.isComplete ? $0.path : nil }
    }

    package func isComplete(_ manifest: Digest) -> Bool { trees[manifest]?.isComplete == true }

    /// Switches a channel to a release with one rename, so the switch is atomic.
    package func activate(
        _ channel: String, _ number: ReleaseNumber, manifest: Digest
    ) throws(StoreError) {
        let folder = "\(root)/\(channel)"
        try replaceSymlink(to: "../trees/\(manifest)", at: "\(folder)/releases/\(number)")
        try TreeFile.sync("\(folder)/releases")
        try replaceSymlink(to: "releases/\(number)", at: "\(folder)/active")
        try TreeFile.sync(folder)
    }

    /// Stops serving a channel. If the link survives a crash, the next start removes it again.
    package func deactivate(_ channel: String) { unlink("\(root)/\(channel)/active") }

    private func replaceSymlink(to target: String, at path: String) throws(StoreError) {
        let temporary = path + ".new"
        unlink(temporary)
        guard symlink(target, temporary) == 0, rename(temporary, path) == 0 else {
            throw .unusable("cannot create \(path): \(String(cString: strerror(errno)))")
        }
    }

    /// Saves a release number in a marker file for the next start; nil removes the file.
    ///
    /// If that fails, the next process may retry a refused release or skip its health probe.
    package func mark(_ channel: String, _ mark: RolloutMarker, number: ReleaseNumber?) {
        let path = "\(root)/\(channel)/\(mark.rawValue)"
        guard let number else { return folders.remove(path) }
        folders.write("\(number)\n", to: path, as: "save a rollout marker")
    }

    func readMarker(_ channel: String, _ mark: RolloutMarker) -> ReleaseNumber? {
        FileManager.default.contents(atPath: "\(root)/\(channel)/\(mark.rawValue)").flatMap {
            ReleaseNumber(String(decoding: $0.prefix(64), as: UTF8.self).prefix { $0 != "\n" })
        }
    }

    /// The release of a channel that is served; nil if none is.
    package func active(_ channel: String) -> ReleaseNumber? {
        targetName(ofLink: "\(root)/\(channel)/active").flatMap { ReleaseNumber($0) }
    }

    package func activeTree(_ channel: String) -> Digest? {
        active(channel).flatMap { tree(of: $0, in: channel) }
    }

    /// The stored releases of a channel that were ever active on this server, newest first.
    package func activated(_ channel: String) -> [(number: ReleaseNumber, manifest: Digest)] {
        folders.names(in: "\(root)/\(channel)/releases").compactMap { ReleaseNumber($0) }
            .sorted(by: >)
            .compactMap { number in tree(of: number, in: channel).map { (number, $0) } }
    }

    private func tree(of number: ReleaseNumber, in channel: String) -> Digest? {
        targetName(ofLink: "\(root)/\(channel)/releases/\(number)")
            .flatMap { Hex.decode($0) }.flatMap { Digest($0) }
    }

    private func targetName(ofLink path: String) -> Substring? {
        var buffer = [UInt8](repeating: 0, count: 256)
        let count = readlink(path, &buffer, buffer.count)
        guard count > 0 else { return nil }
        return String(decoding: buffer.prefix(count), as: UTF8.self).split(separator: "/").last
    }

    /// Removes a channel's trees and release links, except the given ones.
    ///
    /// - Parameter sparesUnfinished: whether to keep the spare trees, whose chunks may be wanted.
    package func prune(
        _ channel: String, keeping manifests: Set<Digest>, numbers: Set<ReleaseNumber>,
        sparesUnfinished: Bool = false
    ) {
        for name in folders.names(in: "\(root)/\(channel)/releases") {
            guard let number = ReleaseNumber(name), !numbers.contains(number) else { continue }
            unlink("\(root)/\(channel)/releases/\(name)")
        }
        writer.closeFile()
        for (manifest, tree) in trees where tree.channel == channel && !manifests.contains(manifest)
        {
            trees[manifest] = nil
            removeTree(manifest, at: tree.path)
        }
        for name in folders.names(in: "\(root)/\(channel)/trees") {
            let path: String = "\(root)/\(channel)/trees/\(name)"
            guard let manifest = Hex.decode(name.prefix(64)).flatMap({ Digest($0) }) else {
                folders.remove(path)
                continue
            }
            let isSpare: Bool = name.hasSuffix(".part") && trees[manifest]?.isComplete != false
            let isKept: Bool = isSpare ? sparesUnfinished : manifests.contains(manifest)
            if !isKept { removeTree(manifest, at: path) }
        }
        patches.trim()
        saveStamps()
    }

    /// Deletes a tree that is not in `trees`, without invalidating the files that others share.
    func removeTree(_ manifest: Digest, at path: String) {
        suspended[manifest] = nil
        TreeFile.forEach(in: path) { file, _ in stamps.renew(fileAt: file) { unlink(file) } }
        folders.remove(path)
        if trees[manifest] == nil { folders.remove("\(root)/.manifests/\(manifest)") }
    }

    /// Verifies about `budget` bytes of a complete tree, beginning at the chunk index `start`.
    ///
    /// - Returns: the index at which to continue (nil at the end), and the damaged chunks.
    package func scrub(
        _ manifest: Digest, from start: Int, budget: Int
    ) -> (next: Int?, damaged: [Int]) {
        guard let tree = trees[manifest], tree.isComplete else { return (nil, []) }
        var (chunkIndex, bytes, damaged) = (start, 0, [Int]())
        while chunkIndex < tree.layout.chunks.count, bytes < budget {
            // If the files cannot be opened now, the next call retries this chunk.
            guard let isIntact = isIntact(tree, chunkIndex) else { break }
            bytes += Int(tree.layout.chunks[chunkIndex].byteCount)
            if !isIntact {
                tree.damaged.insert(chunkIndex)
                damaged.append(chunkIndex)
            }
            chunkIndex += 1
        }
        return (chunkIndex < tree.layout.chunks.count ? chunkIndex : nil, damaged)
    }

    /// Whether every copy of a chunk in the tree matches its hash; nil if one cannot be read now.
    func isIntact(_ tree: Tree, _ chunkIndex: Int) -> Bool? {
        for position in tree.layout.positions[chunkIndex] {
            switch readChunk(tree, position, chunk: tree.layout.chunks[chunkIndex]) {
            case .intact: continue
            case .damaged: return false
            case .unavailable: return nil
            }
        }
        return true
    }

    /// The paths of the files that must not be served until they are repaired.
    package var damagedFiles: Set<String> {
        Set(trees.values.flatMap { $0.damagedFiles.map($0.filePath) })
    }

    package var damagedTrees: [Digest] {
        trees.filter { !$0.value.damaged.isEmpty || !$0.value.suspects.isEmpty }.keys.sorted()
    }

    /// The indices of the damaged chunks of a complete tree.
    package func damaged(_ manifest: Digest) -> [Int] {
        trees[manifest].map { $0.damaged.sorted() } ?? []
    }

    /// What is on disk for each channel that has a directory.
    package var storedChannels: [String: StoredChannel] {
        var channels: [String: StoredChannel] = [:]
        for name in folders.names(in: root) where Name.isValid(name) {
            var stored = StoredChannel()
            stored.active = active(name)
            stored.activeManifest = activeTree(name)
            stored.manifests = Set(completeTrees.filter { trees[$0]?.channel == name })
            for manifest in stored.manifests {
                guard let count = trees[manifest]?.suspects.count, count > 0 else { continue }
                stored.damage[manifest] = ContentDamage(files: count)
            }
            for marker in RolloutMarker.allCases {
                stored.markers[marker] = readMarker(name, marker)
            }
            channels[name] = stored
        }
        return channels
    }

    package var completeTrees: [Digest] { trees.filter(\.value.isComplete).keys.sorted() }
}
