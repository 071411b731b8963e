// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
internal import MeshCrypto
internal import Synchronization

/// Checks the bytes of one release's chunks at every read, because a disk can return others than it
/// did before, and no stamp shows that. Any thread may use it.
///
/// The manifest's hash is slower than a local client. So only the first read of a chunk is hashed,
/// and later ones must have the same checksum, which takes 8 bytes of memory.
package final class VerifiedChunks: Sendable {
    private static let key: [UInt8] = Sodium.random(ContentSpecification.chunkBytesMax)

    /// By file and chunk. Zero stands for a chunk that has not been hashed.
    private let checksums: Mutex<[Int: [UInt64]]> = Mutex([:])

    package init() {}

    /// - Parameter file: the index of `entry` in the manifest.
    func matches(_ bytes: ArraySlice<UInt8>, chunk: Int, of entry: Manifest.File, file: Int) -> Bool
    {
        let checksum: UInt64 = bytes.withUnsafeBytes(Self.checksum) | 1
        if checksums.withLock({ $0[file]?[chunk] }) == checksum { return true }
        guard Manifest.id(of: Array(bytes)) == entry.chunks[chunk].id else { return false }
        checksums.withLock {
            $0[file, default: Array(repeating: 0, count: entry.chunks.count)][chunk] = checksum
        }
        return true
    }

    /// NH (Black et al., "UMAC", CRYPTO 1999). The key is secret, so no change is likelier than
    /// about 2⁻³² to keep the checksum, even a deliberate one.
    private static func checksum(of bytes: UnsafeRawBufferPointer) -> UInt64 {
        precondition(bytes.count <= key.count)
        return key.withUnsafeBytes { key in
            let whole: Int = bytes.count & ~7
            var (sum, offset): (UInt64, Int) = (0, 0)
            while offset < whole {
                sum &+= term(
                    bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self),
                    key.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
                offset &+= 8
            }
            guard whole < bytes.count else { return sum }
            let rest: UInt64 = bytes[whole...].reduce(0) { $0 << 8 | UInt64($1) }
            return sum &+ term(rest, key.loadUnaligned(fromByteOffset: whole, as: UInt64.self))
        }
    }

    private static func term(_ word: UInt64, _ key: UInt64) -> UInt64 {
        ((word &+ key) & 0xffff_ffff) &* ((word &>> 32 &+ key &>> 32) & 0xffff_ffff)
    }
}
