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
    /// - Throws: if the manifest is invalid or the release does not fit on the disk.
    package func begin(_ manifest: Digest, _ bytes: [UInt8], channel: String) throws(StoreError) {
        if trees[manifest] != nil { return }
        let decoded: Manifest
        do throws(ReleaseError) { decoded = try Manifest(decoding: bytes) } catch {
            throw .limit("\(error)")
        }
        guard decoded.channel == channel else {
            throw .limit("the manifest belongs to channel '\(decoded.channel)'")
        }
        let layout = Layout(decoded)
        let folder = "\(root)/\(channel)/trees"
        if access("\(folder)/\(manifest)", F_OK) == 0 {
            return try adopt(manifest, bytes, channel: channel)
        }
        let tree = Tree(
            channel: channel, layout: layout, path: "\(folder)/\(manifest).part", isComplete: false)
        if let (needed, free) = ContentSpace(self).demand(of: decoded, id: manifest),
            needed &+ reserve > free
        {
            throw .limit(
                "the release needs \(needed) bytes on disk, but only \(free) are free, of which \(reserve) are reserved for records"
            )
        }
        try TreeFile.makeFolder(tree.path)
        try TreeFile.makeFolder("\(root)/\(channel)/releases")
        try save(manifest, bytes)
        // A chunk counts as stored unless `prepareFile` finds it missing at some position.
        tree.isStored = Array(repeating: true, count: layout.chunks.count)
        for (number, file) in decoded.files.enumerated() {
            try prepareFile(file, number, tree: tree)
        }
        trees[manifest] = tree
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

    private func prepareFile(_ file: Manifest.File, _ fileIndex: Int, tree: Tree) throws(StoreError)
    {
        let path = "\(tree.path)/\(file.path)"
        try TreeFile.makeFolder(DataDirectory.folder(of: path))
        if let duplicate = filesByHash[Self.contentHash(of: file)], isIntact(file, at: duplicate) {
            unlink(path)
            if Glibc.link(duplicate, path) == 0 { return }
        }
        var status = stat()
        let isNew = lstat(path, &status) != 0 || status.st_blocks == 0
        guard TreeFile.makeFile(path, file.byteCount) else {
            throw .unusable("\(path) cannot be written: \(String(cString: strerror(errno)))")
        }
        var offset: UInt64 = 0
        for (chunk, chunkIndex) in zip(file.chunks, tree.layout.chunkIndices[fileIndex]) {
            defer { offset += UInt64(chunk.byteCount) }
            // Keep what an interrupted download wrote, if it matches the hash.
            if !isNew, isIntact(chunk, at: path, offset: offset) { continue }
            if let known = chunksByHash[chunk.id],
                let bytes = read(known.tree, Int(known.chunkIndex))
            {
                guard TreeFile.writeBytes(bytes, path, offset: offset) else {
                    throw .unusable("\(path) cannot be written")
                }
            } else {
                tree.isStored[Int(chunkIndex)] = false
            }
        }
    }

    private func isIntact(_ file: Manifest.File, at path: String) -> Bool {
        var offset: UInt64 = 0
        guard TreeFile.isRegular(path, size: file.byteCount) else { return false }
        return file.chunks.allSatisfy { chunk in
            defer { offset += UInt64(chunk.byteCount) }
            return isIntact(chunk, at: path, offset: offset)
        }
    }

    private func isIntact(_ chunk: Manifest.Chunk, at path: String, offset: UInt64) -> Bool {
        let bytes: [UInt8]? = TreeFile.readBytes(path, offset, count: Int(chunk.byteCount))
        return bytes.map { Manifest.id(of: $0) } == chunk.id
    }

    /// Completes a tree that has all its chunks: makes it read-only, syncs it and renames it.
    package func finish(_ manifest: Digest) throws(StoreError) {
        guard let tree = trees[manifest] else { return }
        if tree.isComplete { return restoreModes(tree) }
        guard tree.isStored.allSatisfy({ $0 }) else { throw .busy }
        let finalPath = "\(root)/\(tree.channel)/trees/\(manifest)"
        restoreModes(tree)
        try syncAll(tree)
        guard rename(tree.path, finalPath) == 0 else {
            throw .unusable("cannot create \(finalPath): \(String(cString: strerror(errno)))")
        }
        try sync("\(root)/\(tree.channel)/trees")
        tree.path = finalPath
        tree.isComplete = true
        register(manifest, tree)
    }

    private func restoreModes(_ tree: Tree) {
        for file in tree.layout.manifest.files {
            TreeFile.restoreMode(of: file, at: "\(tree.path)/\(file.path)")
        }
    }

    /// Syncs a tree with one `syncfs` call if libc has it, and otherwise file by file. Swift's
    /// Glibc module does not export `syncfs`, so it is looked up at run time.
    private func syncAll(_ tree: Tree) throws(StoreError) {
        typealias SyncFS = @convention(c) (CInt) -> CInt
        if let symbol = dlsym(nil, "syncfs") {
            let syncfs = unsafeBitCast(symbol, to: SyncFS.self)
            let folder = open(tree.path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
            defer { if folder >= 0 { close(folder) } }
            if folder >= 0, syncfs(folder) == 0 { return }
        }
        var folders: Set<String> = [tree.path]
        for file in tree.layout.manifest.files {
            let path = "\(tree.path)/\(file.path)"
            // A file that is hard-linked from another tree was synced with that tree.
            if hasSingleLink(path) { try sync(path) }
            folders.insert(DataDirectory.folder(of: path))
        }
        for folder in folders.sorted() { try sync(folder) }
    }

    private func hasSingleLink(_ path: String) -> Bool {
        var status = stat()
        return stat(path, &status) == 0 && status.st_nlink == 1
    }

    private func sync(_ path: String) throws(StoreError) {
        let handle = open(path, O_RDONLY | O_CLOEXEC)
        guard handle >= 0 else { throw .unusable("\(path) cannot be opened") }
        defer { close(handle) }
        guard fsync(handle) == 0 else {
            throw .unusable("\(path) cannot be synced: \(String(cString: strerror(errno)))")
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
        try sync("\(folder)/releases")
        try replaceSymlink(to: "releases/\(number)", at: "\(folder)/active")
        try sync(folder)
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
        folders.write("\(number)\n", to: path)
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
    /// - Parameter sparesUnfinished: whether to keep partial trees, whose upload may be resumed.
    package func prune(
        _ channel: String, keeping manifests: Set<Digest>, numbers: Set<ReleaseNumber>,
        sparesUnfinished: Bool = false
    ) {
        for name in folders.names(in: "\(root)/\(channel)/releases") {
            guard let number = ReleaseNumber(name), !numbers.contains(number) else { continue }
            unlink("\(root)/\(channel)/releases/\(name)")
        }
        var hasRemovedTrees = false
        for (manifest, tree) in trees where tree.channel == channel && !manifests.contains(manifest)
        {
            trees[manifest] = nil
            hasRemovedTrees = true
            folders.remove(tree.path)
            folders.remove("\(root)/.manifests/\(manifest)")
        }
        for name in folders.names(in: "\(root)/\(channel)/trees") {
            if sparesUnfinished, name.hasSuffix(".part") { continue }
            let manifest = Hex.decode(name.prefix(64)).flatMap { Digest($0) }
            guard manifest.map({ trees[$0] == nil && !manifests.contains($0) }) ?? true else {
                continue
            }
            folders.remove("\(root)/\(channel)/trees/\(name)")
        }
        guard hasRemovedTrees else { return }
        chunksByHash = [:]
        filesByHash = [:]
        for (manifest, tree) in trees.sorted(by: { $0.key < $1.key }) where tree.isComplete {
            register(manifest, tree)
        }
    }

    package func dropUnfinished(_ manifest: Digest) {
        guard let tree = trees[manifest], !tree.isComplete else { return }
        trees[manifest] = nil
        folders.remove(tree.path)
        folders.remove("\(root)/.manifests/\(manifest)")
    }

    /// Removes a channel's unfinished trees, including those of earlier processes.
    ///
    /// - Returns: their manifests.
    package func dropUnfinished(of channel: String, except kept: Set<Digest>) throws -> [Digest] {
        var dropped: [Digest] = []
        for name in folders.names(in: "\(root)/\(channel)/trees") where name.hasSuffix(".part") {
            guard let manifest = Hex.decode(name.prefix(64)).flatMap({ Digest($0) }),
                !kept.contains(manifest)
            else { continue }
            try FileManager.default.removeItem(atPath: "\(root)/\(channel)/trees/\(name)")
            dropUnfinished(manifest)
            dropped.append(manifest)
        }
        return dropped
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
