// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
package import MeshCore

/// Rereads all stored content once a day, a little each second, to find corrupt files.
///
/// It saves its position along with the stamps, so that a server that is switched off every night
/// still gets through everything.
package struct ContentScrubber {
    private static let saveInterval: Duration = .seconds(300)

    private let store: DiskContentStore
    private let bytesPerSecond: Int
    private var cursor: (manifest: Digest, chunk: Int)?
    private var nextRun: Instant
    private var nextSave: Instant

    private var cursorPath: String { "\(store.root)/.cache/scrub" }

    package init(_ store: DiskContentStore, bytesPerSecond: Int, now: Instant) {
        self.store = store
        self.bytesPerSecond = bytesPerSecond
        nextRun = now.advanced(by: .seconds(60))
        nextSave = now.advanced(by: Self.saveInterval)
        // Without a readable position, the pass starts at the beginning.
        let saved: Data = FileManager.default.contents(atPath: cursorPath) ?? Data()
        let text = String(decoding: saved, as: UTF8.self)
        if let manifest = Hex.decode(text.prefix(64)).flatMap({ Digest($0) }),
            let chunk = Int(text.dropFirst(65)), chunk >= 0
        {
            cursor = (manifest, chunk)
        }
    }

    /// Checks the next chunks if it is time, and returns their manifest if one is corrupt.
    package mutating func step(at now: Instant) -> Digest? {
        if nextSave <= now {
            nextSave = now.advanced(by: Self.saveInterval)
            save()
        }
        guard nextRun <= now else { return nil }
        nextRun = now.advanced(by: .seconds(1))
        let trees = store.completeTrees
        guard let first = trees.first else { return nil }
        let (manifest, chunk) = cursor ?? (first, 0)
        let (next, corrupt) = store.scrub(manifest, from: chunk, budget: bytesPerSecond)
        if let next {
            cursor = (manifest, next)
        } else if let following = trees.first(where: { $0 > manifest }) {
            cursor = (following, 0)
        } else {
            cursor = nil
            store.folders.remove(cursorPath)
            nextRun = now.advanced(by: .seconds(86_400))
        }
        return corrupt.isEmpty ? nil : manifest
    }

    private func save() {
        store.saveStamps()
        guard let cursor else { return }
        store.folders.write(
            "\(cursor.manifest) \(cursor.chunk)", to: cursorPath, as: "save the scrub's position")
    }
}
