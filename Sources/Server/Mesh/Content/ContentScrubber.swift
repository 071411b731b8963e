// SPDX-License-Identifier: Apache-2.0

internal import MeshContentStore
internal import MeshCore

/// Rereads all stored content once a day, a little each second, to find corrupt files. It also
/// saves the stamps that requests have added.
struct ContentScrubber {
    private static let saveInterval: Duration = .seconds(300)

    private let bytesPerSecond: Int
    private var cursor: (manifest: Digest, chunk: Int)?
    private var nextRun: Instant
    private var nextSave: Instant

    init(bytesPerSecond: Int, now: Instant) {
        self.bytesPerSecond = bytesPerSecond
        nextRun = now.advanced(by: .seconds(60))
        nextSave = now.advanced(by: Self.saveInterval)
    }

    /// Checks the next chunks if it is time, and returns their manifest if one is corrupt.
    mutating func step(_ contentStore: DiskContentStore, at now: Instant) -> Digest? {
        if nextSave <= now {
            nextSave = now.advanced(by: Self.saveInterval)
            contentStore.saveStamps()
        }
        guard nextRun <= now else { return nil }
        nextRun = now.advanced(by: .seconds(1))
        let trees = contentStore.completeTrees
        guard let first = trees.first else { return nil }
        let (manifest, chunk) = cursor ?? (first, 0)
        let (next, corrupt) = contentStore.scrub(manifest, from: chunk, budget: bytesPerSecond)
        if let next {
            cursor = (manifest, next)
        } else if let following = trees.first(where: { $0 > manifest }) {
            cursor = (following, 0)
        } else {
            cursor = nil
            nextRun = now.advanced(by: .seconds(86_400))
        }
        return corrupt.isEmpty ? nil : manifest
    }
}
