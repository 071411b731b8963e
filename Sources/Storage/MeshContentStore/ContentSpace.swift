// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc
package import MeshContent
package import MeshCore

/// Accounts for disk space: what a new release needs, and what removing old ones frees.
package struct ContentSpace {
    private let store: DiskContentStore

    package init(_ store: DiskContentStore) { self.store = store }

    /// How many more bytes must be free before a release can be stored; 0 if it fits.
    package func shortfall(of manifest: Manifest, id: Digest) -> UInt64 {
        guard store.trees[id] == nil, let (needed, free) = demand(of: manifest, id: id) else {
            return 0
        }
        return (needed &+ store.reserve) - min(needed &+ store.reserve, free)
    }

    /// The bytes still to be written for this release and all unfinished ones, and the free bytes.
    /// Returns nil if `statvfs` fails.
    func demand(of manifest: Manifest, id: Digest) -> (needed: UInt64, free: UInt64)? {
        var needed = manifest.files.reduce(0 as UInt64) {
            $0 + (store.filesByHash[DiskContentStore.contentHash(of: $1)] == nil ? $1.byteCount : 0)
        }
        needed -= min(needed, allocated("\(store.root)/\(manifest.channel)/trees/\(id).part"))
        for other in store.trees.values where !other.isComplete {
            let all = other.layout.manifest.byteCount
            needed += all - min(all, allocated(other.path))
        }
        var system = statvfs()
        guard statvfs(store.root, &system) == 0 else { return nil }
        return (needed, UInt64(system.f_bavail) * UInt64(system.f_frsize))
    }

    /// The bytes that each release's directory frees if they are removed in this order. A file
    /// frees nothing until its last hard link is removed.
    ///
    /// - Parameter incoming: a release about to be stored. Files that it shares free nothing.
    package func freed(byRemoving manifests: [Digest], before incoming: Manifest? = nil) -> [UInt64]
    {
        let reused = Set((incoming?.files ?? []).map { DiskContentStore.contentHash(of: $0) })
        var removedLinks: [ino_t: Int] = [:]
        return manifests.map { manifest -> UInt64 in
            guard let tree = store.trees[manifest] else { return 0 }
            var total: UInt64 = 0
            for file in tree.layout.manifest.files
            where !reused.contains(DiskContentStore.contentHash(of: file)) {
                var status = stat()
                guard lstat("\(tree.path)/\(file.path)", &status) == 0 else { continue }
                removedLinks[status.st_ino, default: 0] += 1
                if removedLinks[status.st_ino] == Int(status.st_nlink) {
                    total += Self.size(status)
                }
            }
            return total
        }
    }

    /// The shortest prefix of `candidates` whose removal makes a release fit; empty if none does.
    package func evictions(
        for manifest: Manifest, id: Digest, among candidates: [Digest]
    ) -> [Digest] {
        var missing = shortfall(of: manifest, id: id)
        guard missing > 0 else { return [] }
        for (index, bytes) in freed(byRemoving: candidates, before: manifest).enumerated() {
            missing -= min(missing, bytes)
            if missing == 0 { return Array(candidates[...index]) }
        }
        return []
    }

    private func allocated(_ path: String) -> UInt64 {
        var total: UInt64 = 0
        // A folder that is removed meanwhile takes no space.
        for name in (try? FileManager.default.contentsOfDirectory(atPath: path)) ?? [] {
            var status = stat()
            guard lstat("\(path)/\(name)", &status) == 0 else { continue }
            if status.st_mode & S_IFMT == S_IFREG { total += Self.size(status) }
            if status.st_mode & S_IFMT == S_IFDIR { total += allocated("\(path)/\(name)") }
        }
        return total
    }

    private static func size(_ status: stat) -> UInt64 { UInt64(max(0, status.st_blocks)) * 512 }
}
