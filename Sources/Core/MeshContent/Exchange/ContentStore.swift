// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// The storage from which `ContentExchange` serves releases, and into which it downloads them.
///
/// A chunk is identified by the hash of its release's manifest and its index in `Layout.chunks`.
package protocol ContentStore {
    /// Returns nil if the manifest is not stored.
    func manifestBytes(_ manifest: Digest) -> [UInt8]?
    /// Returns nil if the manifest is not stored.
    func layout(_ manifest: Digest) -> Layout?
    func hasChunk(_ manifest: Digest, _ index: Int) -> Bool
    /// Reads a chunk and verifies its hash. Returns nil if it is missing or corrupt.
    mutating func read(_ manifest: Digest, _ index: Int) -> [UInt8]?
    /// Stores a chunk that the caller has verified, and returns whether that succeeded.
    mutating func write(_ manifest: Digest, _ index: Int, bytes: [UInt8]) -> Bool
}
