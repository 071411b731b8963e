// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// A partial tree that nothing is writing: its transfer was superseded, has failed, or belonged to
/// an earlier process. It waits on disk to be resumed, or to give its chunks to another tree.
struct SpareTree {
    let manifest: Digest
    let channel: String
    let path: String

    static func all(in store: DiskContentStore) -> [SpareTree] {
        var spares: [SpareTree] = []
        for channel in store.folders.names(in: store.root) where Name.isValid(channel) {
            let folder: String = "\(store.root)/\(channel)/trees"
            for name in store.folders.names(in: folder) where name.hasSuffix(".part") {
                guard let manifest = Hex.decode(name.prefix(64)).flatMap({ Digest($0) }),
                    store.trees[manifest]?.isComplete != false
                else { continue }
                spares.append(
                    SpareTree(manifest: manifest, channel: channel, path: "\(folder)/\(name)"))
            }
        }
        return spares
    }

    /// Returns nil if its manifest is lost. `isStored` is empty unless this process wrote the tree.
    func load(from store: DiskContentStore) -> DiskContentStore.Tree? {
        guard let layout = store.loadLayout(manifest) else { return nil }
        let tree = DiskContentStore.Tree(layout: layout, path: path, isComplete: false)
        tree.isStored = store.suspended[manifest] ?? []
        return tree
    }
}
