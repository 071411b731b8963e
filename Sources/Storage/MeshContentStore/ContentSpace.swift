// SPDX-License-Identifier: Apache-2.0

internal import Glibc
package import MeshContent
package import MeshCore

/// Accounts for disk space: what a new release needs, and what removing old ones frees.
package struct ContentSpace {
    private let store: DiskContentStore

    package init(_ store: DiskContentStore) { self.store = store }

    /// How many more bytes must be free before a release can be stored; 0 if it fits.
    func shortfall(of layout: Layout) -> UInt64 {
        guard let (needed, free) = demand(of: layout) else { return 0 }
        return (needed &+ store.reserve) - min(needed &+ store.reserve, free)
    }

    /// The bytes still to be written for this release and all unfinished ones, and the free bytes.
    /// Spare trees count as free, because their data is either taken over or can be removed.
    /// Returns nil if `statvfs` fails.
    func demand(of layout: Layout) -> (needed: UInt64, free: UInt64)? {
        guard let freeBytes else { return nil }
        var linkable: Set<Digest> = []
        for tree in store.trees.values where tree.isComplete {
            for index in tree.layout.fileHashes.indices {
                linkable.insert(tree.layout.key(ofFile: index))
            }
        }
        var needed: UInt64 = unwrittenBytes
        for (index, file) in layout.manifest.files.enumerated()
        where !linkable.contains(layout.key(ofFile: index)) {
            needed += file.byteCount
        }
        return (needed, freeBytes + Self.freed(byRemovingFolders: sparePaths))
    }

    /// Whether the trees that are being written need more space than is free.
    var isOvercommitted: Bool { unwrittenBytes &+ store.reserve > freeBytes ?? .max }

    /// The bytes that each release's directory frees if they are removed in this order. A file
    /// frees nothing until its last hard link is removed.
    ///
    /// - Parameter incoming: a release about to be stored. Files that it shares free nothing, and
    ///   the spare trees give way to it.
    package func freed(byRemoving manifests: [Digest], before incoming: Layout? = nil) -> [UInt64] {
        var reused: [Digest: Int] = [:]
        var removedLinks: [ino_t: Int] = [:]
        if let incoming {
            reused = incoming.filesByKey()
            for path in sparePaths {
                TreeFile.forEach(in: path) { removedLinks[$1.st_ino, default: 0] += 1 }
            }
        }
        return manifests.map { manifest -> UInt64 in
            guard let tree = store.trees[manifest] else { return 0 }
            var total: UInt64 = 0
            for index in tree.layout.fileHashes.indices
            where reused[tree.layout.key(ofFile: index)] == nil {
                var status = stat()
                guard lstat(tree.filePath(index), &status) == 0 else { continue }
                total += Self.freed(byUnlinking: status, removedLinks: &removedLinks)
            }
            return total
        }
    }

    /// The shortest prefix of `candidates` whose removal makes a release fit; empty if none does.
    package func evictions(for layout: Layout, among candidates: [Digest]) -> [Digest] {
        var missing = shortfall(of: layout)
        guard missing > 0 else { return [] }
        for (index, bytes) in freed(byRemoving: candidates, before: layout).enumerated() {
            missing -= min(missing, bytes)
            if missing == 0 { return Array(candidates[...index]) }
        }
        return []
    }

    static func freed(byRemovingFolders paths: [String]) -> UInt64 {
        var total: UInt64 = 0
        var removedLinks: [ino_t: Int] = [:]
        for path in paths {
            TreeFile.forEach(in: path) {
                total += freed(byUnlinking: $1, removedLinks: &removedLinks)
            }
        }
        return total
    }

    private static func freed(byUnlinking status: stat, removedLinks: inout [ino_t: Int]) -> UInt64
    {
        removedLinks[status.st_ino, default: 0] += 1
        return removedLinks[status.st_ino] == Int(status.st_nlink) ? size(status) : 0
    }

    private var sparePaths: [String] { SpareTree.all(in: store).map(\.path) }

    private var freeBytes: UInt64? { store.freeBytes(store.root) }

    static func freeBytes(at path: String) -> UInt64? {
        var system = statvfs()
        guard statvfs(path, &system) == 0 else { return nil }
        return UInt64(system.f_bavail) * UInt64(system.f_frsize)
    }

    /// What the trees that are being written have yet to allocate.
    private var unwrittenBytes: UInt64 {
        var total: UInt64 = 0
        for tree in store.trees.values where !tree.isComplete {
            var rest: UInt64 = tree.layout.manifest.byteCount
            TreeFile.forEach(in: tree.path) { rest -= min(rest, Self.size($1)) }
            total += rest
        }
        return total
    }

    private static func size(_ status: stat) -> UInt64 { UInt64(max(0, status.st_blocks)) * 512 }
}
