// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Read access to stored releases.
///
/// A chunk is identified by the hash of its release's manifest and its index in `Layout.chunks`.
package protocol ContentSource {
    /// Returns nil if the manifest is not stored.
    func manifestBytes(_ manifest: Digest) -> [UInt8]?
    /// Returns nil if the manifest is not stored.
    func layout(_ manifest: Digest) -> Layout?
    /// Reads a chunk and verifies its hash. Returns nil if it is missing or corrupt.
    func read(_ manifest: Digest, _ index: Int) -> [UInt8]?
}

/// The storage from which `ContentExchange` serves releases, and into which it downloads them.
package protocol ContentStore: ContentSource {
    func hasChunk(_ manifest: Digest, _ index: Int) -> Bool
    /// Stores a chunk that the caller has verified, and returns whether that succeeded.
    mutating func write(_ manifest: Digest, _ index: Int, bytes: [UInt8]) -> Bool
    /// Returns all that was appended under a name, or nil. A crash may have torn the end.
    func patchParts(_ name: Digest) -> [UInt8]?
    /// Returns whether that succeeded. The store limits the number and age of unfinished patches.
    mutating func appendPatchParts(_ bytes: [UInt8], to name: Digest) -> Bool
    mutating func removePatch(_ name: Digest)
}

extension ContentSource {
    /// Returns at most `limit` bytes, or nil if the manifest is not stored.
    func manifestPart(of manifest: Digest, from offset: Int, limit: Int) -> [UInt8]? {
        manifestBytes(manifest).map { Array($0.dropFirst(offset).prefix(limit)) }
    }

    /// Reads chunks; returns nil if one is missing, or if they have more than `limit` bytes.
    func concatenate(_ ranges: [Range<Int>], of manifest: Digest, limit: Int) -> [UInt8]? {
        guard let layout = layout(manifest),
            ranges.allSatisfy({ $0.upperBound <= layout.chunks.count })
        else { return nil }
        let byteCount: Int = layout.byteCount(of: ranges.joined())
        guard byteCount <= limit else { return nil }
        var bytes: [UInt8] = []
        bytes.reserveCapacity(byteCount)
        for index in ranges.joined() {
            guard let chunk = read(manifest, index) else { return nil }
            bytes += chunk
        }
        return bytes
    }
}
