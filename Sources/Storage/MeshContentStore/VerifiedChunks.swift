// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
internal import MeshCore
internal import MeshCrypto
internal import Synchronization

/// Checks the bytes of a chunk at every read, because a disk can return others than it did before,
/// and no stamp shows that. Any thread may use it.
///
/// The manifest's hash is slower than a local client. So only the first read of a chunk is hashed,
/// and later ones must have the same checksum.
final class VerifiedChunks: Sendable {
    private struct Table {
        /// By file and chunk. Zero stands for a chunk that has not been hashed.
        var checksums: [Digest: [UInt64]] = [:]
        var byteCount: Int = 0
    }

    private static let key: [UInt8] = Sodium.random(ContentSpecification.chunkBytesMax)
    /// A larger table starts again, which also forgets files that are no longer served.
    private static let tableBytesMax: Int = 16 << 20

    private let table: Mutex<Table> = Mutex(Table())

    /// - Parameter content: the file's entry in `Layout.fileHashes`.
    func matches(
        _ bytes: UnsafeRawBufferPointer, chunk: Int, of entry: Manifest.File, content: Digest
    ) -> Bool {
        let checksum: UInt64 = Self.checksum(of: bytes) | 1
        if table.withLock({ $0.checksums[content]?[chunk] }) == checksum { return true }
        guard Manifest.id(of: Array(bytes)) == entry.chunks[chunk].id else { return false }
        table.withLock { table in
            if table.checksums[content] == nil {
                if table.byteCount > Self.tableBytesMax { table = Table() }
                table.checksums[content] = Array(repeating: 0, count: entry.chunks.count)
                table.byteCount += 128 + 8 * entry.chunks.count
            }
            table.checksums[content]?[chunk] = checksum
        }
        return true
    }

    /// NH (Black et al., "UMAC", CRYPTO 1999). The key is secret, so no change is likelier than
    /// about 2⁻³¹ to keep the checksum, even a deliberate one.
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
