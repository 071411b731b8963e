// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto

/// Splits files into content-defined chunks, so that an insertion changes only the chunks near it.
///
/// The algorithm is FastCDC (Xia et al., USENIX ATC 2016) with normalised chunking. It places no
/// boundary before the minimum length, and uses a strict mask up to the normal length and a lax one
/// beyond it, so lengths cluster around the normal one. The gear table is the BLAKE2b hash of
/// `"holdfast gear"` and each byte, so all publishers find the same boundaries.
package enum Chunker {
    private static let gear: [UInt64] = (0..<256).map { byte in
        Blake2b.hash(Array("holdfast gear".utf8) + [UInt8(byte)]).array.prefix(8)
            .reduce(0) { $0 << 8 | UInt64($1) }
    }
    /// The normal length is 2¹⁵, so the masks have 15 + 2 and 15 − 2 bits. They select the highest
    /// bits of the hash, which depend on the last 64 bytes.
    private static let strictMask: UInt64 = 0xffff_8000_0000_0000
    private static let laxMask: UInt64 = 0xfff8_0000_0000_0000

    /// Returns the length of the first chunk of `bytes`, or 0 if they are empty.
    ///
    /// - Parameter bytes: the rest of a file from a boundary, or at least `chunkBytesMax` of it.
    package static func firstChunkLength(_ bytes: UnsafeRawBufferPointer) -> Int {
        let end = min(bytes.count, ContentSpecification.chunkBytesMax)
        let normal = min(end, ContentSpecification.chunkBytesNormal)
        var index = min(end, ContentSpecification.chunkBytesMin)
        if index == end { return end }
        return gear.withUnsafeBufferPointer { gear in
            var hash: UInt64 = 0
            while index < normal {
                hash = (hash << 1) &+ gear[Int(bytes[index])]
                index += 1
                if hash & strictMask == 0 { return index }
            }
            while index < end {
                hash = (hash << 1) &+ gear[Int(bytes[index])]
                index += 1
                if hash & laxMask == 0 { return index }
            }
            return end
        }
    }
}
